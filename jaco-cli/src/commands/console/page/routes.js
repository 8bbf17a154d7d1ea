// The table of routes, and links to their sites.

import { h } from "./dom.js";
import { duration, errors, rate } from "./format.js";
import { table } from "./layout.js";

const name = (row) => `${row.domain}${row.path}`;

/// Renders a route of `status` as a link. A wildcard names no site.
function site(route) {
  if (route.domain.includes("*")) {
    return h("span", null, name(route));
  }

  const href = `${route.tls ? "https" : "http"}://${name(route)}`;
  return h("a", { href, target: "_blank", rel: "noreferrer" }, name(route));
}

/// Renders links to at most `limit` domains, each with its shortest path.
export function sites(rows, limit) {
  const served = rows.filter((route) => !route.redirect)
    .sort((one, other) => other.path.length - one.path.length);
  const all = [...new Map(served.map((route) => [route.domain, route])).values()]
    .sort((one, other) => one.domain.length - other.domain.length);

  return all.length > 0 && [
    all.slice(0, limit).map(site),
    all.length > limit && h("span", null, `and ${all.length - limit} more`),
  ];
}

/// Renders the routes of `top`, with their settings from `status`.
export function routes(rows, status) {
  const named = new Map((status?.routes ?? []).map((row) => [name(row), row]));
  const settings = (row) => named.get(name(row));
  const target = (row) => (row.service
    ? `${row.deployment}/${row.service}` : `redirect ${settings(row)?.redirect ?? ""}`);
  // Only the routes of the API belong to no listed deployment.
  const isApi = (row) => settings(row)
    && !status.deployments.some((deployment) => deployment.name === row.deployment);

  return table("Routes", [
    ["Route", (row) => (settings(row) ? site(settings(row)) : name(row)), "name"],
    ["Service", (row) => (isApi(row)
      ? "JACO's API" : h("a", { href: `#/deployment/${row.deployment}` }, target(row)))],
    ["Rules", (row) => (settings(row)?.rules ?? []).join("; ")],
    ["Requests", (row) => rate(row.requests_per_minute), "number"],
    ["Errors", (row) => errors(row.errors_per_minute, row.requests_per_minute), "number"],
    ["Median", (row) => duration(row.median_micros), "number"],
    ["95%", (row) => duration(row.p95_micros), "number"],
  ], rows, name, "No routes.");
}
