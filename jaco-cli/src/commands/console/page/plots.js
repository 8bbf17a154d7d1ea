// Line charts of the usage that the nodes have recorded, or else the local console or this page.
// The legend shows the values at the pointer, or else the latest ones.

import { redraw, want } from "./data.js";
import { h } from "./dom.js";
import { bytes, cores, prose, rate, span } from "./format.js";
import { missing, section } from "./layout.js";
import { ownSamples } from "./samples.js";
import { session } from "./session.js";

/// The ranges of the history, in seconds.
const RANGES = { Hour: 3600, Day: 86400, Week: 604800 };
/// Minimum time range, so that the first samples are not squeezed against the right edge.
const SHORTEST = 60e3;
/// Number of steps between two samples at which a line breaks.
const GAP = 3.5;
const WIDTH = 1000;
const HEIGHT = 100;

/// The time under the pointer, shared by all plots.
let pointed = null;
let range = RANGES.Hour;

export function clusterUsage() {
  const percent = (thousandths) => `${Math.round(thousandths / 10)}%`;

  return usage(null, (samples, scene) => {
    const nodes = [...new Set(samples.flatMap((sample) => Object.keys(sample.nodes)))].sort();
    const shares = (what) => nodes.map((name) => ({
      name, values: samples.map((sample) => sample.nodes[name]?.[what]),
    }));

    return [
      traffic(samples, scene),
      plot("CPU", shares("cpu"), 1000, percent, scene),
      plot("Memory", shares("memory"), 1000, percent, scene),
    ];
  });
}

export function deploymentUsage(app) {
  return usage(app, (samples, scene) => {
    const own = samples.map((sample) => sample.deployments?.[app.name] ?? {});
    const resource = (title, name, field, least, format) => {
      const values = own.map((sample) => sample[field]);
      return plot(title, [{ name, values }], axisEnd(values, least), format, scene);
    };

    return [
      app.status.routes.length > 0 && traffic(own, scene),
      resource("CPU", "cores", "cpu_millis", 250, cores),
      resource("Memory", "in use", "memory_bytes", 2 ** 24, bytes),
    ];
  });
}

/// Renders the section for `app`, or for the cluster, from the best source of samples.
function usage(app, charts) {
  const history = want(app ? `usage/${range}/${app.name}` : `usage/${range}`, 60);
  const show = (tools, answer) => section("Usage", tools, !answer.data ? missing(answer)
    : h("div", { class: "plots" }, charts(answer.data.samples, sceneOf(answer.data))));

  if (history.data?.is_recorded || range !== RANGES.Hour) {
    const choices = Object.entries(RANGES).map(([name, seconds]) => h("button", {
      key: name, type: "button", "aria-pressed": String(seconds === range),
      onclick: () => { range = seconds; redraw(); },
    }, name));
    return show(h("div", { class: "choices" }, choices), history);
  }

  const isLocal = session()?.shared === false;
  const since = isLocal ? "the console started" : "you opened this page";
  const text = `since ${since}; \`jaco cluster keep-usage on\` keeps a week`;
  const hint = h("span", null, prose(text));
  return show(history.data && hint, isLocal ? want("usage", 10) : ownSamples(app));
}

function sceneOf({ samples, step_seconds: step }) {
  const times = samples.map((sample) => Date.parse(sample.at));
  const end = times.at(-1) ?? Date.now();
  const length = Math.max(SHORTEST, end - (times[0] ?? end));

  return { times, end, length, gap: GAP * step * 1000 };
}

function traffic(samples, scene) {
  const lines = ["requests", "errors"].map((name) => ({
    name, values: samples.map((sample) => sample[`${name}_per_minute`] ?? 0),
  }));

  return plot("Traffic", lines, axisEnd(lines[0].values, 60), rate, scene);
}

/// Doubles `least` until all values fit.
function axisEnd(values, least) {
  const most = Math.max(least, ...values.filter(Boolean));

  return least * 2 ** Math.ceil(Math.log2(most / least));
}

function plot(title, lines, top, format, { times, end, length, gap }) {
  const x = (time) => Math.round(WIDTH * (1 - (end - time) / length) * 10) / 10;
  const y = (value) => Math.round(HEIGHT * (1 - Math.min(value, top) / top) * 10) / 10;
  const at = nearest(times, pointed);
  const curve = ({ values }, index) => h("g", { class: `line-${index % 6}` },
    runs(times, values, gap).map((run) => {
      const points = run.map(([time, value]) => `${x(time)} ${y(value)}`).join("L");
      return [
        lines.length <= 2
          && h("path", { class: "area", d: `M${x(run[0][0])} ${HEIGHT}L${points}V${HEIGHT}` }),
        h("path", { class: run.length === 1 && "dot", d: `M${points}h0` }),
      ];
    }));
  const point = (event) => {
    const box = event.currentTarget.getBoundingClientRect();
    pointed = end - length * (1 - (event.clientX - box.left) / box.width);
    redraw();
  };
  const leave = () => {
    pointed = null;
    redraw();
  };
  const legend = lines.map(({ name, values }, index) => h("li", { class: `line-${index % 6}` },
    h("b", null, values[at] === undefined ? "–" : format(values[at])), " ",
    h("span", { class: "name" },
      values[at] === undefined && lines.length === 1 ? "no data" : name)));
  const moment = pointed !== null && times.length > 0
    && h("b", null, `${span(end - times[at])} ago`);
  return h("figure", { class: "card" },
    h("figcaption", null, h("h3", { class: "label" }, title),
      h("span", { class: "top" }, `0 to ${format(top)}`)),
    h("ul", null, legend),
    h("svg", {
      viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", "aria-hidden": "true",
      onpointermove: point, onpointerleave: leave,
    },
    h("path", { class: "grid", d: `M0 0H${WIDTH}M0 50H${WIDTH}M0 ${HEIGHT}H${WIDTH}` }),
    pointed !== null && times.length > 0
      && h("path", { class: "pointer", d: `M${x(times[at])} 0V${HEIGHT}` }),
    lines.map(curve).reverse()),
    h("div", { class: "scale" },
      h("span", null, `${span(length)} ago`), moment, h("span", null, "now")));
}

/// Splits a series into runs of `[time, value]`, wherever samples are more than `gap` apart.
function runs(times, values, gap) {
  const all = [];
  let last = -Infinity;
  for (const [index, time] of times.entries()) {
    if (values[index] !== undefined) {
      if (time - last > gap) {
        all.push([]);
      }
      all.at(-1).push([time, values[index]]);
      last = time;
    }
  }
  return all;
}

/// Returns the index of the sample closest to `moment`, or of the last one if `moment` is null.
function nearest(times, moment) {
  if (moment === null) {
    return times.length - 1;
  }
  const far = (index) => Math.abs(times[index] - moment);
  return times.reduce((best, _, index) => (far(index) < far(best) ? index : best), 0);
}
