// The detail pages of a deployment and of a replica.

import * as actions from "./actions.js";
import { want } from "./data.js";
import { h } from "./dom.js";
import { ago, bytes, cores, prose, rate, duration, state, words } from "./format.js";
import { reasons } from "./overview.js";
import { may } from "./rights.js";
import { missing, section, table } from "./table.js";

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
  const ours = (rows) => (rows ?? []).filter((row) => row.deployment === name);
  return [
    h("div", { key: "title", class: "title" },
      h("h1", null, name), state(detail.data.status),
      h("span", { class: "muted" }, `revision ${detail.data.applied_revision}`),
      h("div", { class: "tools" }, may("deploy", name) && h("button", {
        type: "button", onclick: () => actions.restart(name, ""),
      }, "Restart all"))),
    h("div", { key: "why" }, reasons(detail.data)),
    section("Services", null, services(detail.data)),
    section("Replicas", null, replicas(ours(status?.replicas), top?.replicas ?? [])),
    ours(top?.routes).length > 0 && section("Routes", null, routes(ours(top.routes), status)),
    ours(status?.volumes).length > 0 && section("Volumes", null, volumes(ours(status.volumes))),
    history && section("Revisions", null, revisions(history)),
  ];
}

function services({ name, services: rows, rollouts = {} }) {
  const button = (words, onclick) => h("button", { type: "button", onclick }, words);
  return table("Services", [
    ["Name", (row) => row.service, "name"],
    ["Ready", ready],
    ["Last rollout", (row) => (rollouts[row.service] ? words(rollouts[row.service]) : "–")],
    ["", (row) => [
      h("a", { class: "button", href: `#/logs/${name}/${row.service}` }, "Logs"),
      may("deploy", name) && [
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

function volumes(rows) {
  const notes = (row) => [
    row.transfer && `${row.transfer.kind} to ${row.transfer.to}`, row.transfer?.error,
    ...Object.values(row.errors), ...row.set_aside_on.map((it) => `${it} keeps newer data aside`),
  ].filter(Boolean).map((note) => h("div", { class: "why" }, prose(note)));
  return table("Volumes", [
    ["Name", (row) => row.volume, "name"],
    ["Node", (row) => [row.node ?? "–", notes(row)], "wide"],
    ["Backup", (row) => ago(row.backup?.at), "number"],
    ["Size", (row) => bytes(row.backup?.bytes), "number"],
    ["Tested", (row) => ago(row.tested_at), "number"],
    ["Standby node", (row) => row.standby_node ?? "–"],
    ["Standby copy", (row) => ago(row.standby_at), "number"],
  ], rows, (row) => row.volume, "No volumes.");
}

export function routes(rows, status) {
  const named = new Map((status?.routes ?? []).map((row) => [`${row.domain}${row.path}`, row]));
  const settings = (row) => named.get(`${row.domain}${row.path}`) ?? {};
  return table("Routes", [
    ["Route", (row) => `${row.domain}${row.path}`, "name"],
    ["Service", (row) => h("a", { href: `#/deployment/${row.deployment}` },
      row.service ? `${row.deployment}/${row.service}` : `redirect ${settings(row).redirect ?? ""}`)],
    ["Rules", (row) => (settings(row).rules ?? []).join("; ")],
    ["Requests", (row) => rate(row.requests_per_minute), "number"],
    ["Errors", (row) => rate(row.errors_per_minute), "number"],
    ["Median", (row) => duration(row.median_micros), "number"],
    ["95%", (row) => duration(row.p95_micros), "number"],
  ], rows, (row) => `${row.domain}${row.path}`, "No routes.");
}

function revisions({ deployment: name, revisions: rows }) {
  const images = (row) => Object.entries(row.images)
    .map(([service, { image }]) => h("div", null, `${service} `, h("code", null, image)));
  return table("Revisions", [
    ["Revision", (row) => [
      row.revision, row.current && h("span", { class: "tag" }, "current"),
    ], "name"],
    ["Applied", (row) => ago(row.at)],
    ["By", (row) => `${row.identity}, ${words(row.cause)}`],
    ["Images", images, "wide"],
    ["", (row) => !row.current && may("deploy", name) && h("button", {
      type: "button", onclick: () => actions.rollback(name, row.revision),
    }, "Roll back"), "do"],
  ], rows, (row) => row.revision, "No revisions.");
}

/// Renders a replica with its state and the reasons for its placement.
export function replica(id) {
  const detail = want(`replica/${id}`, 2);
  if (!detail.data || detail.error?.code === "replica_not_found") {
    return missing(detail);
  }
  const row = detail.data;
  const facts = [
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
      }, "Logs"))),
    row.message && h("p", { key: "why", class: "why" }, prose(row.message)),
    h("dl", { key: "facts" }, facts.map(([name, value]) =>
      h("div", null, h("dt", null, name), h("dd", null, value)))),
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
