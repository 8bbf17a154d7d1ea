// The live log of a service, from all nodes.

import { h } from "./dom.js";
import { clock } from "./format.js";

/// Maximum number of lines kept on the page.
const KEPT = 5000;
/// Number of recent lines remembered to skip duplicates after a reconnect.
const OVERLAP = 2000;
/// Terminal escape sequences, such as colors.
// oxlint-disable-next-line no-control-regex
const ESCAPES = /\u001b(\[[0-9;?]*[ -/]*[@-~]|\][^\u0007]*\u0007|.)/g;

let filter = "";

export function logs(deployment, service) {
  const search = (event) => {
    filter = event.target.value.toLowerCase();
    for (const line of document.querySelectorAll("#lines > div")) {
      line.hidden = !line.textContent.toLowerCase().includes(filter);
    }
  };
  return [
    h("div", { key: "title", class: "title" },
      h("h1", null, h("a", { href: `#/deployment/${deployment}` }, deployment), `/${service}`),
      h("div", { class: "tools" }, h("input", {
        type: "search", placeholder: "Filter", "aria-label": "Filter lines", value: filter,
        oninput: search,
      }))),
    h("div", {
      key: `${deployment}/${service}`, id: "lines", role: "log", tabindex: 0, "aria-live": "off",
      own: (node) => follow(node, `api/logs/${deployment}/${service}`),
    }),
  ];
}

/// Streams log lines into `node` while it is on the page, and resumes after an interruption.
async function follow(node, path) {
  const stop = new AbortController();
  const seen = new Set();
  let latest = [];
  let since = "";
  const watch = setInterval(() => node.isConnected || stop.abort(), 500);
  while (!stop.signal.aborted) {
    try {
      const response = await fetch(path + since, { signal: stop.signal });
      for await (const lines of documents(response.body)) {
        for (const { message, missing, replica, host } of lines) {
          if (message || missing) {
            showError(node, message ?? `No log for ${replica} on ${host}: ${missing}`);
          }
        }
        const fresh = lines.filter((line) => line.stream && !seen.has(JSON.stringify(line)));
        add(node, fresh);
        latest = [...latest, ...fresh].slice(-OVERLAP);
      }
    } catch {
      // Either the console exited, which the page reports, or a node failed. Retry in both cases.
    }
    if (latest.length > 0) {
      // Resume a little earlier, because some replicas may lag behind others.
      since = `/${new Date(Date.parse(latest.at(-1).at) - 5000).toISOString()}`;
      latest.forEach((line) => seen.add(JSON.stringify(line)));
    }
    await new Promise((done) => setTimeout(done, 1000));
  }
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

function showError(node, message) {
  const line = document.createElement("div");
  line.className = "refusal";
  line.textContent = message;
  if (node.lastChild?.textContent !== message) {
    append(node, [line]);
  }
}

function add(node, lines) {
  append(node, lines.map(({ replica, host, at, stream, text, failed_revision: failed }) => {
    const line = document.createElement("div");
    const from = document.createElement("span");
    const of = failed ? `${replica}, failed in revision ${failed}` : replica;
    from.textContent = `${clock(at)} ${of} `;
    from.title = `${at} on ${host}`;
    from.className = `line-${Number(replica.match(/\d+$/) ?? 0) % 6}`;
    line.append(from, text.replace(ESCAPES, ""));
    line.className = stream;
    line.hidden = !line.textContent.toLowerCase().includes(filter);
    return line;
  }));
}

/// Appends lines and keeps the view at the bottom if it was already there.
function append(node, lines) {
  const isAtEnd = node.scrollHeight - node.scrollTop - node.clientHeight < 40;
  node.append(...lines);
  while (node.childElementCount > KEPT) {
    node.firstChild.remove();
  }
  if (isAtEnd) {
    node.scrollTop = node.scrollHeight;
  }
}
