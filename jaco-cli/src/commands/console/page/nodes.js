// The table of nodes, and the page of one with its problems and replicas.

import * as actions from "./actions.js";
import { want } from "./data.js";
import { button, h } from "./dom.js";
import { badge, bytes, cores, prose, state } from "./format.js";
import { facts, heading, missing, panel, section, table } from "./layout.js";
import { isCutOff, isSevere } from "./model.js";
import { may } from "./rights.js";
import { replicas } from "./services.js";

const METERS = [
  ["Cores", (row) => meter(row, row.cpu, cores)],
  ["Memory", (row) => meter(row, row.memory, bytes)],
  ["Disk", (row) => meter(row, want("usage/0", 60).data?.disks?.[row.hostname], bytes)],
];

export function nodes() {
  const top = want("top", 2);
  const leader = want("cluster", 4).data?.leader;
  const here = (row) => top.data.replicas.filter((replica) => replica.host === row.hostname).length;

  return section("Nodes", null, !top.data ? missing(top) : table("Nodes", [
    ["Name", (row) => [
      h("a", { href: `#/node/${row.hostname}` }, row.hostname),
      row.hostname === leader && !isCutOff() && h("span", { class: "tag" }, "leader"),
    ], "name"],
    ["Status", (row) => [state(statusOf(row)), drained(row), networkFault(row)]],
    ...METERS,
    ["Replicas", here, "number"],
  ], top.data.nodes, (row) => row.hostname, "No nodes."));
}

export function node(name) {
  const top = want("top", 2);
  const row = top.data?.nodes.find(({ hostname }) => hostname === name);
  if (!row) {
    return [heading({ title: name }),
      top.data ? h("p", { class: "empty" }, "The cluster has no such node.") : missing(top)];
  }

  const findings = want("doctor", 10).data?.findings.filter((finding) => finding.node === name);
  const own = want("status", 2).data?.replicas.filter(({ host }) => host === name);
  return [
    heading({
      title: name, mark: badge(statusOf(row)), below: [drained(row), networkFault(row)],
      tools: may("admin")
        && button(row.drain ? "Undrain" : "Drain", () => actions.drain(name, !row.drain)),
    }),
    findings?.map((finding) => panel(isSevere(finding) ? "bad" : "busy", finding.problem, null,
      h("p", null, "For an administrator: ", prose(finding.advice)))),
    facts([
      ["Address", row.address], ["Engine", row.engine],
      ...METERS.map(([label, content]) => [label, content(row)]),
    ]),
    own && section("Replicas", null, replicas("Replicas", own)),
  ];
}

function statusOf(row) {
  return isCutOff() ? "unknown" : row.status;
}

function drained({ drain }) {
  if (!drain) {
    return null;
  }
  const { remaining, staying } = drain;
  const words = remaining.length > 0 ? `${remaining.length} replicas left to move` : "empty";
  const stay = staying.length > 0 && `; staying with their data: ${staying.join(", ")}`;
  return h("div", { class: "why" }, words, stay);
}

function networkFault(row) {
  const why = row.isolation_reason ?? (row.mesh === "down" ? "not connected to the mesh" : null);
  return why && h("div", { class: "why" }, prose(why));
}

/// Renders usage against capacity, as numbers and as a bar.
function meter(row, usage, format) {
  if (!usage?.capacity || row.status.endsWith("unreachable") || isCutOff()) {
    return "–";
  }

  const share = Math.min(100, (100 * (usage.used ?? 0)) / usage.capacity);
  return [
    format(usage.used), h("span", { class: "muted" }, ` of ${format(usage.capacity)}`),
    h("svg", {
      class: share > 85 ? "bar full" : "bar", viewBox: "0 0 100 4", preserveAspectRatio: "none",
      "aria-hidden": "true",
    }, h("path", { class: "all", d: "M0 2H100" }), h("path", { d: `M0 2H${share.toFixed(1)}` })),
  ];
}
