// The detail pages of a deployment and of a replica.

import * as actions from "./actions.js";
import { want } from "./data.js";
import { previews, source } from "./delivery.js";
import { button, h } from "./dom.js";
import { ago, bytes, cores, prose, state, words } from "./format.js";
import { headline, reasons } from "./overview.js";
import { justFailed, revisions } from "./revisions.js";
import { may } from "./rights.js";
import { routes } from "./routes.js";
import { session } from "./session.js";
import { facts, missing, section, table } from "./table.js";
import { volumes } from "./volumes.js";

export function deployment(name) {
  const detail = want(`deployment/${name}`, 2);
  if (!detail.data) {
    return missing(detail);
  }
  if (detail.error?.code === "deployment_not_found") {
    return h("p", { class: "empty" }, `Deployment ${name} no longer exists.`);
  }
  const status = want("status", 2).data;
  const top = want("top", 2).data;
  const history = want(`history/${name}`, 5).data;
  const failed = history && justFailed(history);
  const ours = (rows) => (rows ?? []).filter((row) => row.deployment === name);
  return [
    h("div", { key: "title", class: "title" },
      h("h1", null, name), headline(status, name),
      h("a", { href: `#/revision/${name}/${detail.data.applied_revision}` },
        `revision ${detail.data.applied_revision}`),
      h("div", { class: "tools" },
        h("a", { class: "button", href: `#/logs/${name}` }, "Logs"),
        may("deploy") && [
          button("Restart all", () => actions.restart(name, "")), updateButtons(detail.data),
          history?.previous && button("Previous release",
            () => actions.rollback(name, history.previous, "release")),
        ])),
    h("div", { key: "why", class: "reasons" }, reasons(status, name),
      failed && h("a", { href: `#/revision/${name}/${failed}` },
        `Changes and output of revision ${failed}`)),
    section("Services", null, services(detail.data)),
    section("Replicas", null, replicas(ours(status?.replicas), top?.replicas ?? [])),
    ours(top?.routes).length > 0 && section("Routes", null, routes(ours(top.routes), status)),
    source(name),
    previews(name),
    volumes(name),
    history && section("Revisions", null, revisions(history)),
    variables(name),
  ];
}

function updateButtons({ name, status }) {
  const report = want(`rollout/${name}`, 2).data;
  // An abort would accept half-restored data, which the command explains and a button cannot.
  if (!report || report.partial_restore || status === "rolling_back") {
    return null;
  }

  const open = report.services.filter((row) => ["in_progress", "paused"].includes(row.status));
  return [
    open.length > 0 && button("Abort", () => actions.abort(report)),
    open.some((row) => row.canary && row.status === "in_progress")
      && button("Promote", () => actions.promote(report)),
  ];
}

function variables(deployment) {
  const list = want(`variables/${deployment}`, 10).data;
  const rows = list?.variables;
  const mayChange = may("deploy");
  const tools = mayChange && [
    list?.pending && button("Apply", () => actions.applyVariables(list)),
    button("Add variable", () => actions.setVariable(deployment)),
  ];

  return rows && section("Variables", tools, table("Variables", [
    ["Name", (row) => row.name, "name"],
    ["Value", (row) => h("span", { class: "muted" }, row.value === "" ? "empty" : "hidden")],
    ["State", (row) => (list.pending?.includes(row.name) ? "pending" : "–")],
    ["", (row) => mayChange && [
      button("Change", () => actions.setVariable(deployment, row.name)),
      button("Remove", () => actions.removeVariable(deployment, row.name)),
    ], "do"],
  ], rows, (row) => row.name, "The cluster stores no variables for this deployment."));
}

function services({ name, services: rows, rollouts = {} }) {
  return table("Services", [
    ["Name", (row) => row.service, "name"],
    ["Ready", ready],
    ["Last rollout", (row) => (rollouts[row.service] ? words(rollouts[row.service]) : "–")],
    ["", (row) => [
      h("a", { class: "button", href: `#/logs/${name}/${row.service}` }, "Logs"),
      may("deploy") && [
        button("Scale", () => actions.scale(name, row)),
        button("Restart", () => actions.restart(name, row.service)),
      ],
    ], "do"],
  ], rows, (row) => row.service, "No services.");
}

function ready({ ready: count, wanted, leaving, failed }) {
  const more = [failed > 0 && `${failed} failed`, leaving > 0 && `${leaving} leaving`];
  const notes = more.filter(Boolean).join(", ");
  return [`${count} of ${wanted}`, notes && h("div", { class: "why" }, notes)];
}

function replicas(rows, measured) {
  const use = new Map(measured.map((row) => [row.id, row]));
  return table("Replicas", [
    ["Name", (row) => h("a", { href: `#/replica/${row.id}` }, row.id), "name"],
    ["State", (row) => [
      state(row.state), row.outgoing && h("span", { class: "tag" }, "old"),
      row.message && h("div", { class: "why" }, prose(row.message)),
    ], "wide"],
    ["Node", (row) => row.host],
    ["Cores", (row) => cores(use.get(row.id)?.cpu_millis), "number"],
    ["Memory", (row) => bytes(use.get(row.id)?.memory_bytes), "number"],
    ["Started", (row) => ago(row.started_at), "number"],
  ], rows, (row) => row.id, "No replicas.");
}

/// Renders a replica with its state and the reasons for its placement.
export function replica(id) {
  const detail = want(`replica/${id}`, 2);
  if (!detail.data || detail.error?.code === "replica_not_found") {
    return missing(detail);
  }
  const row = detail.data;
  const details = [
    ["Service", h("a", { href: `#/deployment/${row.deployment}` },
      `${row.deployment}/${row.service}`)],
    ["Node", row.host],
    ["Image", h("code", null, row.image)],
    ["Revision", row.revision],
    ["Address", row.address ?? "–"],
    ["Started", ago(row.started_at)],
    ["Restarts", row.restart_count],
  ];
  return [
    h("div", { key: "title", class: "title" }, h("h1", null, id), state(row.state),
      h("div", { class: "tools" }, h("a", {
        class: "button", href: `#/logs/${row.deployment}/${row.service}`,
      }, "Logs"),
      session()?.shared === false && may("deploy")
        && h("a", { class: "button", href: `#/terminal/${id}` }, "Terminal"))),
    row.message && h("p", { key: "why", class: "why" }, prose(row.message)),
    facts(details),
    row.depends_on.length > 0 && section("Dependencies", null, table("Dependencies", [
      ["Service", (gate) => gate.service, "name"],
      ["Condition", (gate) => words(gate.condition)],
      ["State", (gate) => words(gate.state)],
      ["Met", (gate) => (gate.satisfied ? "yes" : "no")],
    ], row.depends_on, (gate) => gate.service, "")),
    section("Placement", null, table("Placement", [
      ["Node", (place) => [
        place.node, place.chosen && h("span", { class: "tag" }, "chosen"),
      ], "name"],
      ["Reason", (place) => prose(place.reason), "wide"],
    ], row.placement, (place) => place.node, "No nodes were considered.")),
  ];
}
