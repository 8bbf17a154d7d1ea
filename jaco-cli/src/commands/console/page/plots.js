// Line charts of the usage that the nodes have recorded, or else the local console. The legend
// shows the values at the pointer, or else the latest ones.

import { redraw, want } from "./data.js";
import { h } from "./dom.js";
import { prose, rate, span } from "./format.js";
import { session } from "./session.js";
import { missing, section } from "./table.js";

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

export function usage() {
  const history = want(`usage/${range}`, 60);
  if (history.data?.is_recorded || range !== RANGES.Hour) {
    const choices = Object.entries(RANGES).map(([name, seconds]) => h("button", {
      key: name, type: "button", "aria-pressed": String(seconds === range),
      onclick: () => { range = seconds; redraw(); },
    }, name));
    return section("Usage", choices, history.data ? plots(history.data) : missing(history));
  }

  const hint = "`jaco cluster history on` keeps a week";
  if (session()?.shared !== false) {
    return section("Usage", h("span", null, prose(hint)));
  }

  const own = want("usage", 10);
  return section("Usage", h("span", null, prose(`since the console started; ${hint}`)),
    own.data ? plots(own.data) : missing(own));
}

function plots({ samples, step_seconds: step }) {
  const times = samples.map((sample) => Date.parse(sample.at));
  const end = times.at(-1) ?? Date.now();
  const length = Math.max(SHORTEST, end - (times[0] ?? end));
  const scene = { times, end, length, gap: GAP * step * 1000 };
  const nodes = [...new Set(samples.flatMap((sample) => Object.keys(sample.nodes)))].sort();
  const percent = (thousandths) => `${Math.round(thousandths / 10)}%`;
  const shares = (what) => nodes.map((name) => ({
    name, values: samples.map((sample) => sample.nodes[name]?.[what]),
  }));
  const traffic = ["requests", "errors"].map((name) => ({
    name, values: samples.map((sample) => sample[`${name}_per_minute`]),
  }));
  const most = Math.max(60, ...traffic[0].values);
  return h("div", { class: "plots" },
    plot("CPU", shares("cpu"), 1000, percent, scene),
    plot("Memory", shares("memory"), 1000, percent, scene),
    plot("Requests", traffic, round(most), rate, scene));
}

/// Rounds up to a readable maximum for an axis.
function round(most) {
  const unit = 6 * 10 ** Math.floor(Math.log10(most / 6));
  return Math.ceil(most / unit) * unit;
}

function plot(title, lines, top, format, { times, end, length, gap }) {
  const x = (time) => Math.round(WIDTH * (1 - (end - time) / length) * 10) / 10;
  const y = (value) => Math.round(HEIGHT * (1 - Math.min(value, top) / top) * 10) / 10;
  const at = nearest(times, pointed);
  const path = (values) => {
    let drawn = "";
    let last = -Infinity;
    values.forEach((value, index) => {
      if (value !== undefined && times[index] >= end - length) {
        const isNew = times[index] - last > gap;
        drawn += `${isNew ? "M" : "L"}${x(times[index])} ${y(value)}${isNew ? "h0" : ""}`;
        last = times[index];
      }
    });
    return drawn;
  };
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
    h("span", { class: "name" }, name), " ",
    h("b", null, values[at] === undefined ? "–" : format(values[at]))));
  const moment = pointed !== null && times.length > 0
    && h("b", null, `${span(end - times[at])} ago`);
  return h("figure", null,
    h("figcaption", null, h("h3", null, title),
      h("span", { class: "top" }, `0 to ${format(top)}`)),
    h("svg", {
      viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", "aria-hidden": "true",
      onpointermove: point, onpointerleave: leave,
    },
    h("path", { class: "grid", d: `M0 0H${WIDTH}M0 50H${WIDTH}M0 ${HEIGHT}H${WIDTH}` }),
    pointed !== null && times.length > 0
      && h("path", { class: "pointer", d: `M${x(times[at])} 0V${HEIGHT}` }),
    lines.map(({ values }, index) => h("path", { class: `line-${index % 6}`, d: path(values) }))),
    h("div", { class: "scale" },
      h("span", null, `${span(length)} ago`), moment, h("span", null, "now")),
    h("ul", null, legend));
}

/// Returns the index of the sample closest to `moment`, or of the last one if `moment` is null.
function nearest(times, moment) {
  if (moment === null) {
    return times.length - 1;
  }
  const far = (index) => Math.abs(times[index] - moment);
  return times.reduce((best, _, index) => (far(index) < far(best) ? index : best), 0);
}
