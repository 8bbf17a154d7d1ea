// The overview page: findings, recent usage, deployments and nodes.

import * as actions from "./actions.js";
import { want } from "./data.js";
import { previews } from "./delivery.js";
import { button, h } from "./dom.js";
import { bytes, cores, errors, prose, rate, state } from "./format.js";
import { usage } from "./plots.js";
import { limits, may } from "./rights.js";
import { site } from "./routes.js";
import { missing, section, table } from "./table.js";

/// Maximum number of findings shown.
const SHOWN = 6;
/// Maximum number of sites shown for a deployment.
const SITES = 2;

export function overview() {
  const status = want("status", 2);
  const top = want("top", 2);
  const cluster = want("cluster", 4);
  return [
    limits() && h("p", { key: "limits", class: "note" }, limits()),
    attention(want("doctor", 10).data?.findings ?? []),
    usage(),
    section("Deployments", null,
      status.data ? deployments(status.data, top.data?.routes ?? []) : missing(status)),
    previews(),
    section("Nodes", null,
      top.data ? nodes(top.data, cluster.data?.leader) : missing(top)),
  ];
}

function attention(findings) {
  if (findings.length === 0) {
    return null;
  }
  // Show a problem only once if several nodes share it.
  const problems = new Map();
  for (const { node, severity, problem, advice } of findings) {
    const same = problems.get(problem + advice) ?? { nodes: [], severity, problem, advice };
    same.nodes.push(...[node].filter(Boolean));
    problems.set(problem + advice, same);
  }

  const shown = [...problems.values()].slice(0, SHOWN);
  const rest = problems.size - SHOWN;
  return section("Needs attention", null, h("ul", { class: "findings" },
    shown.map((item) => h("li", { class: item.severity === "outage" && "bad" },
      h("strong", null, item.nodes.length > 0 && `${item.nodes.join(", ")}: `, prose(item.problem)),
      h("span", null, prose(item.advice)))),
    rest > 0 && h("li", null, h("span", null, `and ${rest} more; run `,
      h("code", null, "jaco doctor"), " to see all"))));
}

function isDown(node) {
  return node.status.endsWith("unreachable");
}

/// Counts replicas by state, such as `3 running, 1 starting`.
export function counts(replicas) {
  const states = new Map();
  for (const { state: name } of replicas) {
    states.set(name, (states.get(name) ?? 0) + 1);
  }
  const parts = [...states].map(([name, count]) => `${count} ${name.replaceAll("_", " ")}`);
  return parts.join(", ") || "none";
}

function verdictOf(status, name) {
  return status?.verdicts.find((verdict) => verdict.deployment === name);
}

/// Renders the verdict on a deployment in one word.
export function headline(status, name) {
  const verdict = verdictOf(status, name);
  return verdict && state(status.stale ? "unknown" : verdict.headline);
}

/// Renders the conditions of a deployment, most severe first.
export function reasons(status, name) {
  return (verdictOf(status, name)?.conditions ?? []).map(({ subject, message }) =>
    h("div", { class: "why" }, subject && `${subject}: `, prose(message)));
}

function deployments(status, routes) {
  const of = (rows, { name }) => rows.filter((row) => row.deployment === name);
  const total = (row, what) => of(routes, row)
    .reduce((sum, route) => sum + route[`${what}_per_minute`], 0);
  const ifRouted = (content) => (row) => (of(routes, row).length > 0 ? content(row) : "–");

  return table("Deployments", [
    ["Name", (row) => h("a", { href: `#/deployment/${row.name}` }, row.name), "name"],
    ["Status", (row) => [headline(status, row.name), reasons(status, row.name)], "wide"],
    ["Sites", (row) => sites(of(status.routes, row))],
    ["Replicas", (row) => counts(of(status.replicas, row))],
    ["Requests", ifRouted((row) => rate(total(row, "requests"))), "number"],
    ["Errors", ifRouted((row) => errors(total(row, "errors"), total(row, "requests"))), "number"],
    ["Revision", (row) => row.applied_revision, "number"],
  ], status.deployments, (row) => row.name, [
    "No deployments. Run ", h("code", null, "jaco deploy"),
    " in a directory with a compose file to create one.",
  ]);
}

/// Renders a link for each domain, to its shortest path.
function sites(routes) {
  const served = routes.filter((route) => !route.redirect)
    .sort((one, other) => other.path.length - one.path.length);
  const all = [...new Map(served.map((route) => [route.domain, route])).values()]
    .sort((one, other) => one.domain.length - other.domain.length);

  return all.length === 0 ? "–" : [
    all.slice(0, SITES).map((route) => h("div", null, site(route))),
    all.length > SITES && h("div", { class: "why" }, `and ${all.length - SITES} more`),
  ];
}

function nodes({ nodes: rows, replicas }, leader) {
  const here = (row) => replicas.filter((replica) => replica.host === row.hostname).length;
  const isDrained = (row) => Boolean(row.drain);
  return table("Nodes", [
    ["Name", (row) => [
      row.hostname, row.hostname === leader && h("span", { class: "tag" }, "leader"),
    ], "name"],
    ["Status", (row) => [state(row.status), drained(row), trouble(row)], "wide"],
    ["CPU", (row) => (isDown(row) ? "–" : used(row.cpu, cores))],
    ["Memory", (row) => (isDown(row) ? "–" : used(row.memory, bytes))],
    ["Replicas", here, "number"],
    ["", (row) => may("admin") && button(isDrained(row) ? "Undrain" : "Drain",
      () => actions.drain(row.hostname, !isDrained(row))), "do"],
  ], rows, (row) => row.hostname, "No nodes.");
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

function trouble(row) {
  const why = row.isolation_reason ?? (row.mesh === "down" ? "not connected to the mesh" : null);
  return why && h("div", { class: "why" }, prose(why));
}

/// Renders usage against capacity, as a bar and as numbers.
function used({ used: now, capacity }, words) {
  const share = now === undefined || !capacity ? 0 : Math.min(100, (100 * now) / capacity);
  return [
    h("svg", {
      class: share > 85 ? "bar full" : "bar", viewBox: "0 0 100 4", preserveAspectRatio: "none",
      "aria-hidden": "true",
    }, h("path", { class: "all", d: "M0 2H100" }), h("path", { d: `M0 2H${share.toFixed(1)}` })),
    `${words(now)} of ${words(capacity)}`,
  ];
}
