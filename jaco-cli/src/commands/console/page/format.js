// Formatting of numbers, times and states.

import { h } from "./dom.js";

const GOOD = ["active", "completed", "current", "issued", "ready", "running"];
const BAD = [
  "docker_unreachable", "down", "drain_timeout", "failed", "isolation_unavailable", "no_backup",
  "not_scheduled", "rolled_back", "rolling_back", "stuck", "unreachable",
];
const IDLE = ["maintenance", "stopped"];

/// Renders a state as colored text, so that color is never the only indicator.
export function state(name) {
  const kind = GOOD.includes(name) ? "good"
    : BAD.includes(name) ? "bad"
    : IDLE.includes(name) ? "idle" : "busy";
  return h("span", { class: `state ${kind}` }, words(name));
}

/// Turns a name such as `rolled_back` into "rolled back".
export function words(name) {
  return name.replaceAll("_", " ");
}

/// Renders text in backticks as code.
export function prose(text) {
  return text.split("`").map((part, index) => (index % 2 ? h("code", null, part) : part));
}

/// Formats a per-minute rate, switching to per-second from 60 upwards.
export function rate(perMinute) {
  if (perMinute === 0) {
    return "0";
  }
  return perMinute < 60 ? `${perMinute}/min` : `${digits(perMinute / 60)}/s`;
}

/// Renders a rate of errors, and from 1% on also its share of the requests.
export function errors(perMinute, requests) {
  const percent = Math.floor((100 * perMinute) / Math.max(requests, perMinute, 1));

  return percent < 1 ? rate(perMinute)
    : h("strong", { class: "bad" }, `${rate(perMinute)} (${percent}%)`);
}

export function duration(micros) {
  if (micros === undefined) {
    return "–";
  }
  return micros < 1e6 ? `${digits(micros / 1e3)} ms` : `${digits(micros / 1e6)} s`;
}

export function cores(millis) {
  return millis === undefined ? "–" : (millis / 1e3).toFixed(2);
}

export function bytes(count) {
  if (count === undefined) {
    return "–";
  }
  const mebi = count / 2 ** 20;
  return mebi < 1024 ? `${Math.round(mebi)} MiB` : `${digits(mebi / 1024)} GiB`;
}

/// Rounds a number to one decimal below 10, and to an integer otherwise.
function digits(number) {
  return number < 10 ? number.toFixed(1) : Math.round(number).toLocaleString("en");
}

/// Formats a time span, such as `5 s`, `12 min`, `3 h` or `8 d`.
export function span(milliseconds) {
  const seconds = Math.max(0, Math.round(milliseconds / 1000));
  for (const [limit, size, unit] of [[120, 1, "s"], [7200, 60, "min"], [172800, 3600, "h"]]) {
    if (seconds < limit) {
      return `${Math.floor(seconds / size)} ${unit}`;
    }
  }
  return `${Math.floor(seconds / 86400)} d`;
}

/// Renders a relative time, with the exact time as a tooltip.
export function ago(at) {
  if (!at) {
    return "–";
  }
  return h("time", { datetime: at, title: at }, `${span(Date.now() - Date.parse(at))} ago`);
}

/// Formats a time of day, with the date unless that is today.
export function clock(at) {
  const time = new Date(at);
  const isToday = time.toDateString() === new Date().toDateString();

  // Swedish dates are those of ISO 8601.
  return isToday ? time.toLocaleTimeString("sv") : time.toLocaleString("sv");
}
