// The services and jobs of a deployment, each with its replicas or runs, and its routes.

import * as actions from "./actions.js";
import { want } from "./data.js";
import { button, h } from "./dom.js";
import { ago, bytes, cores, prose, soon, state } from "./format.js";
import { card, linkButton, section, table } from "./layout.js";
import { pageOf } from "./model.js";
import { may } from "./rights.js";
import { routes } from "./routes.js";
import { failures } from "./trouble.js";

export function services(app) {
  const rows = app.detail?.services ?? [];
  const jobs = rows.filter((row) => isJob(app, row));
  const traffic = (want("top", 2).data?.routes ?? []).filter((row) => row.deployment === app.name);
  const others = app.status.replicas
    .filter((replica) => rows.every((row) => row.service !== replica.service));

  return [
    failures(app),
    section("Services", null,
      rows.filter((row) => !jobs.includes(row)).map((row) => service(app, row))),
    jobs.length > 0 && section("Jobs", null, jobs.map((row) => service(app, row))),
    app.detail && others.length > 0
      && section("Hooks and removed services", null, replicas("Other containers", others)),
    traffic.length > 0 && section("Routes", null, routes(traffic, app.status)),
  ];
}

export function isJob(app, row) {
  return Boolean(app.status.parts?.jobs?.includes(row.service) || timetable(app, row));
}

function timetable({ status }, row) {
  return status.schedules?.find((scheduled) => scheduled.service === row.service);
}

export function schedule(app, row) {
  const { cron, timezone, next_run_at: next } = timetable(app, row) ?? {};

  return cron ? [h("code", null, cron), ` ${timezone}`, next && [" · next run ", soon(next)]]
    : "Runs on request";
}

export function readiness({ ready, wanted, leaving, failed }) {
  if (wanted + leaving === 0) {
    return state("stopped");
  }

  const tone = failed > 0 ? "bad" : ready < wanted ? "busy" : "good";
  return h("span", { class: `state ${tone}` }, `${ready} of ${wanted} ready`,
    failed > 0 && `, ${failed} failed`, leaving > 0 && `, ${leaving} leaving`);
}

function service(app, row) {
  const name = row.service;
  const image = app.history?.revisions[0].images[name]?.image;
  const own = app.status.replicas.filter((replica) => replica.service === name);
  const tool = (label, action, role = "operate") => may(role) && button(label, action, null, name);
  const runsOnce = isJob(app, row);

  return card({
    title: name,
    mark: !runsOnce && readiness(row),
    detail: [h("code", null, image), runsOnce && h("p", null, schedule(app, row))],
    tools: [
      linkButton("Logs", pageOf(app.name, "logs", name)),
      // An image that JACO has built is in no registry.
      image && !image.startsWith(`jaco/${app.name}/`)
        && tool("Update image", () => actions.updateImage(app.name, name, image), "deploy"),
      runsOnce ? image && tool("Run now", () => actions.runJob(app.name, name), "deploy") : [
        tool("Scale", () => actions.scale(app.name, row)),
        tool("Restart", () => actions.restart(app.name, name)),
      ],
    ],
  }, own.length > 0 && replicas(`Replicas of ${name}`, own));
}

export function replicas(label, rows) {
  const use = new Map(want("top", 2).data?.replicas.map((row) => [row.id, row]));

  return table(label, [
    ["Replica", (row) => h("a", { href: `#/replica/${row.id}` }, row.id), "name"],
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
