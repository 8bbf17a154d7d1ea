// Formatting of numbers, times and states.

import { h } from "./dom.js";

const GOOD = ["active", "completed", "current", "issued", "live", "ready", "running", "tested"];
const BAD = [
  "docker_unreachable", "down", "drain_timeout", "failed", "isolation_unavailable", "no_backup",
  "not_scheduled", "rolled_back", "rolling_back", "stuck", "damaged", "unreachable",
];
const IDLE = ["job", "not_deployed", "stopped", "superseded", "unknown", "untested"];
const TIMESTAMP = /\d{4}-\d\d-\d\dT[\d:.]+Z/g;

function tone(name) {
  return GOOD.includes(name) ? "good"
    : BAD.includes(name) ? "bad"
    : IDLE.includes(name) ? "idle" : "busy";
}

/// Renders a state as colored text, so that color is never the only indicator.
export function state(name) {
  return h("span", { class: `state ${tone(name)}` }, words(name));
}

/// Renders the state of a page's or card's subject.
export function badge(name) {
  return h("span", { class: `state badge ${tone(name)}` }, words(name));
}

/// Starts a message with a capital if its first word is an article. Other words may be names.
export function sentence(text) {
  return text.replace(/^(a|an|the|no|this|it|its) /, (word) =>
    word[0].toUpperCase() + word.slice(1));
}

export function count(number, noun) {
  return `${number} ${noun}${number === 1 ? "" : "s"}`;
}

export function shortId(commit) {
  return commit.slice(0, 7);
}

/// Turns a name such as `rolled_back` into "rolled back".
export function words(name) {
  return name.replaceAll("_", " ");
}

/// Renders text in backticks as code, and timestamps in local time.
export function prose(text) {
  return text.split("`").map((part, index) =>
    (index % 2 ? h("code", null, part) : part.replace(TIMESTAMP, clock)));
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

export function bytes(size) {
  if (size === undefined) {
    return "–";
  }
  const mebi = size / 2 ** 20;
  if (mebi < 1) {
    return `${Math.ceil(size / 1024)} KiB`;
  }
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

/// Renders the time until `at`, with the exact time as a tooltip.
export function soon(at) {
  return h("time", { datetime: at, title: at }, `in ${span(Date.parse(at) - Date.now())}`);
}

/// Formats a time of day, with the date unless that is today.
export function clock(at) {
  const time = new Date(at);
  const isToday = time.toDateString() === new Date().toDateString();

  // Swedish dates are those of ISO 8601.
  return isToday ? time.toLocaleTimeString("sv") : time.toLocaleString("sv");
}
