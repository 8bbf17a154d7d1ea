// Boxes of output: a log that streams from all nodes, or the lines of a build.

import { h } from "./dom.js";
import { clock } from "./format.js";

/// Maximum number of lines kept on the page.
const KEPT = 5000;
/// A tail that overfills the box, so that it reports earlier lines. Docker counts each 16 KiB of a
/// line.
const FULL_TAIL = KEPT + 500;
/// A value of `since` that includes the archive, which has the lines of removed containers.
export const ARCHIVE_START = "1970-01-02";
/// Number of recent lines remembered to skip duplicates after a reconnect.
const OVERLAP = 2000;
/// Terminal escape sequences, such as colors.
// oxlint-disable-next-line no-control-regex
const ESCAPES = /\u001b(\[[0-9;?]*[ -/]*[@-~]|\][^\u0007]*\u0007|.)/g;

const LOST = "The connection was lost, so lines may be missing.";

/// The colors of replicas. They omit those that look like an error or a warning.
const HUES = [2, 0, 4, 3];

/// Levels near the start of a line. Many programs write everything to standard error.
const ERROR = /^.{0,80}?(\b(ERROR|FATAL|CRITICAL|PANIC)\b|(\[|level"?[=:] ?"?)(error|fatal))/;
const WARNING = /^.{0,80}?(\bWARN(ING)?\b|(\[|level"?[=:] ?"?)warn)/;

/// Returns the address of a log. The keys of `query` are named after the flags of `jaco logs`.
export function address(query) {
  return `api/logs?${new URLSearchParams(Object.entries(query).filter(([, value]) => value))}`;
}

/// Renders the box. It loads its lines again when `query` or `version` changes.
export function logBox(label, query, version = "") {
  return h("div", {
    key: address(query) + version, class: "lines", role: "log", tabindex: 0, "aria-live": "off",
    "aria-label": label, own: (node) => stream(node, query),
  });
}

/// Loads at most `limit` lines of a log that is not followed, oldest first, and its errors.
export async function load(query, limit = Infinity) {
  const stop = new AbortController();
  const found = [];
  try {
    const response = await fetch(address(query), { signal: stop.signal });
    for await (const lines of documents(response.body)) {
      if (found.push(...lines) >= limit) {
        break;
      }
    }
  } catch {
    found.push({ message: LOST });
  }
  stop.abort();

  const byTime = (one, other) => Date.parse(one.at) - Date.parse(other.at);
  return {
    lines: found.filter((line) => line.stream).sort(byTime).slice(0, limit),
    errors: found.filter((line) => !line.stream).map(errorOf),
  };
}

/// Renders loaded lines. `decorate` gets the element of each, with the line.
export function pageBox(label, key, { lines, errors }, decorate) {
  const fill = (node) => {
    node.toggleAttribute("data-loaded", true);
    for (const line of lines) {
      decorate(node.appendChild(element(line)), line);
    }
    errors.forEach((message) => showError(node, message));

    // A new node has no height until its parent has inserted it.
    queueMicrotask(() =>
      (node.querySelector(".chosen") ?? node.lastChild)?.scrollIntoView({ block: "nearest" }));
  };

  const attributes = { key, class: "lines", role: "log", tabindex: 0, "aria-label": label };
  return h("div", { ...attributes, own: fill });
}

export function textBox(label, lines) {
  const plain = lines.map((line) => line.replace(ESCAPES, ""));

  return h("div", {
    key: label, class: "lines", role: "log", tabindex: 0, "aria-live": "off", "aria-label": label,
    "data-follows": true,
  }, plain.map((line) => h("div", { class: tone(line) }, line)));
}

function tone(line) {
  return ERROR.test(line) ? "bad" : WARNING.test(line) ? "busy" : "";
}

/// Streams lines into `node` while it is on the page. A followed log resumes after an interruption.
async function stream(node, query) {
  // A browser has six connections for all tabs, so a hidden one gives up its own.
  const isPaused = () => query.follow && document.hidden;
  let stop;
  const watch = setInterval(() => (node.isConnected && !isPaused()) || stop.abort(), 500);
  let latest = [];
  let next = query;

  do {
    stop = new AbortController();
    const seen = new Set(latest.map((line) => JSON.stringify(line)));
    try {
      const response = await fetch(address(next), { signal: stop.signal });
      for await (const lines of documents(response.body)) {
        const fresh = lines.filter((line) => line.stream && !seen.has(JSON.stringify(line)));
        append(node, fresh.map(element));
        latest = [...latest, ...fresh].slice(-OVERLAP);

        for (const failure of lines.filter((line) => !line.stream)) {
          showError(node, errorOf(failure));
        }
      }
    } catch {
      // The page reports a console that has exited.
      if (!query.follow) {
        showError(node, LOST);
      }
    }

    if (!query.follow) {
      node.toggleAttribute("data-loaded", true);
      break;
    }
    if (latest.length > 0) {
      // Resume a little earlier, because some replicas may lag behind others.
      const since = new Date(Date.parse(latest.at(-1).at) - 5000).toISOString();
      next = { ...query, since, tail: FULL_TAIL };
    }
    do {
      await new Promise((done) => setTimeout(done, 1000));
    } while (isPaused());
  } while (node.isConnected);
  clearInterval(watch);
}

/// Parses a stream of newline-delimited JSON and yields the documents in batches.
async function* documents(body) {
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const { done, value } = await reader.read();
    const lines = (rest + (value ?? "")).split("\n");
    rest = done ? "" : lines.pop();
    yield lines.filter(Boolean).map((line) => JSON.parse(line));
    if (done) {
      return;
    }
  }
}

function errorOf({ message, missing, replica, host }) {
  return message ?? `No log for ${replica} on ${host}: ${missing}`;
}

function showError(node, message) {
  const line = document.createElement("div");
  line.className = "refusal";
  line.textContent = message;
  if (node.lastChild?.textContent !== message) {
    append(node, [line]);
  }
}

function element({ replica, host, at, text, failed_revision: failed }) {
  const from = document.createElement("span");
  const of = failed ? `${replica}, failed in revision ${failed}` : replica;
  from.textContent = `${clock(at)} ${of} `;
  from.title = `${at} on ${host}`;
  from.className = `line-${HUES[Number(replica.match(/\d+$/) ?? 0) % HUES.length]}`;

  const plain = text.replace(ESCAPES, "");
  const line = document.createElement("div");
  line.append(from, plain);
  line.className = tone(plain);
  line.dataset.at = at;
  return line;
}

/// Appends lines and keeps the view at the bottom if it was already there.
function append(node, lines) {
  const isAtEnd = node.scrollHeight - node.scrollTop - node.clientHeight < 40;
  node.append(...lines);
  for (let count = node.childElementCount; count > KEPT; count -= 1) {
    node.toggleAttribute("data-cut", true);
    node.firstChild.remove();
  }
  if (isAtEnd) {
    node.scrollTop = node.scrollHeight;
  }
}
