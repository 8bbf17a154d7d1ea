// The routes page, with certificates, and the audit log page.

import { redraw, want } from "./data.js";
import { h } from "./dom.js";
import { ago, prose, soon, state, words } from "./format.js";
import { routes } from "./routes.js";
import { heading, missing, section, table } from "./layout.js";

/// Maximum number of events shown.
const SHOWN = 500;

export function routing() {
  const top = want("top", 2);
  const status = want("status", 2);
  return [
    heading({ title: "Routes" }),
    section("Traffic", "across all nodes, as of their latest reports",
      top.data ? routes(top.data.routes ?? [], status.data) : missing(top)),
    section("Certificates", null,
      status.data ? certificates(status.data.certs) : missing(status)),
  ];
}

function certificates(rows) {
  const notes = (row) => [row.warning, row.last_error].filter(Boolean)
    .map((note) => h("div", { class: "why" }, prose(note)));
  return table("Certificates", [
    ["Domain", (row) => row.domain, "name"],
    ["State", (row) => [
      state(row.state), row.environment === "staging" && h("span", { class: "tag" }, "staging"),
      row.details?.imported_as && h("span", { class: "tag" }, "imported"), notes(row),
    ], "wide"],
    ["Expires", (row) => (row.not_after ? soon(row.not_after) : "–")],
    ["Renewed", (row) => ago(row.last_renewal_at)],
  ], rows, (row) => row.domain, "No route uses TLS.");
}

/// The events received so far, keyed by index, type and payload.
const events = new Map();
/// Start of the next query, as a timestamp or a duration.
let since = "24h";
let filter = "";

export function audit() {
  const answer = want(`audit/${since}`, 3);
  for (const event of answer.data?.events ?? []) {
    events.set(event.index + event.type + JSON.stringify(event.payload), event);
    since = event.at;
  }
  const text = (event) => [
    event.type, words(event.type), event.identity, ...Object.entries(event.payload ?? {}).flat(),
  ].join(" ").toLowerCase();
  const all = [...events.values()].reverse();
  const rows = all.filter((event) => text(event).includes(filter.toLowerCase()));
  const search = h("input", {
    type: "search", placeholder: "Filter", "aria-label": "Filter events",
    oninput: (event) => {
      filter = event.target.value;
      redraw();
    },
  });
  const empty = filter ? "No matching events." : "No events in the last 24 hours.";
  return [heading({ title: "Audit log" }), section("Last 24 hours", search,
    events.size === 0 && !answer.data ? missing(answer) : table("Audit log", [
      ["Time", (event) => ago(event.at)],
      ["Event", (event) => words(event.type), "name"],
      ["Identity", (event) => event.identity],
      ["Details", (event) => Object.entries(event.payload ?? {}).map(([name, value]) =>
        h("span", { class: "pair" }, `${words(name)} `, h("b", null, value))), "wide"],
    ], rows.slice(0, SHOWN), (event) => event.index + event.type + JSON.stringify(event.payload),
    empty))];
}
