// The first tab of a deployment: its trouble, version, health, backups and plots.

import { commits } from "./commits.js";
import { want } from "./data.js";
import { h } from "./dom.js";
import { ago, count, prose, shortId, soon, state } from "./format.js";
import { entry, list, section } from "./layout.js";
import { pageOf } from "./model.js";
import { deploymentUsage } from "./plots.js";
import { previews } from "./previews.js";
import { revisions } from "./revisions.js";
import { isJob, readiness, schedule } from "./services.js";
import { trouble } from "./trouble.js";

/// Number of commits or revisions shown.
const RECENT = 4;

const SERVING = {
  up: "Serving", starting: "Starting", stopped: "Stopped", maintenance: "Under maintenance",
  down: "Outage",
};

export function summary(app) {
  if (!app.status) {
    return [trouble(app), commits(app, RECENT)];
  }

  return [
    trouble(app),
    h("div", { key: "tiles", class: "tiles" }, version(app), health(app), backups(app)),
    deploymentUsage(app),
    h("div", { key: "columns", class: "columns" },
      serviceList(app), app.commits.length > 0 ? commits(app, RECENT) : revisions(app, RECENT)),
    previews(app.name),
    app.source?.notices && section("Notices of the last deploy", null, list("Notices",
      app.source.notices.map((text) => entry({ detail: prose(text) })))),
  ];
}

function tile(label, href, value, ...detail) {
  return h("a", { key: label, class: "card tile", href },
    h("span", { class: "label" }, label), h("strong", null, value),
    h("span", { class: "why" }, detail));
}

function version({ name, history, verdict }) {
  const current = history?.revisions[0];
  if (!current) {
    return tile("Version", pageOf(name, "deploys"), `Revision ${verdict.revision}`);
  }

  const commit = history.commits?.[current.revision];
  return tile(verdict.change === "complete" ? "Version" : "Target version",
    `#/revision/${name}/${current.revision}`, commit?.subject || `Revision ${current.revision}`,
    commit && [h("code", null, shortId(commit.id)), commit.dirty && ", edited", " · "],
    `by ${commit?.author || current.identity} · `, ago(current.at));
}

function health({ name, status, verdict }) {
  const running = status.replicas.filter((row) => row.state === "running" && !row.one_off);
  const nodes = new Set(running.map((row) => row.host));
  const word = (!status.stale && SERVING[verdict.serving]) || "Unknown";

  return tile("Health", pageOf(name, "services"),
    h("span", { class: verdict.serving === "down" && "bad" }, word),
    running.length === 0 ? "No replica is running"
      : `${count(running.length, "replica")} on ${count(nodes.size, "node")}`);
}

function backups({ name, verdict }) {
  const show = (...content) => tile("Last backup", pageOf(name, "backups"), ...content);
  const all = want(`copies/${name}`, 5).data?.volumes;
  if (!all?.length) {
    return show("–", all && "No named volumes");
  }

  const [oldest] = all.map((row) => row.backup?.at).filter(Boolean).sort();
  const [next] = all.map((row) => row.next_backup_at).filter(Boolean).sort();
  const without = all.filter((row) => !row.backup).length;
  const isAtRisk = verdict.data === "at_risk" || without > 0;
  return show(h("span", { class: isAtRisk && "busy" }, oldest ? ago(oldest) : "None"),
    without > 0 ? `${count(without, "volume")} without a backup`
      : next ? ["Next ", soon(next)] : "None is scheduled");
}

function serviceList(app) {
  const images = app.history?.revisions[0].images ?? {};
  const rows = (app.detail?.services ?? []).map((row) => entry({
    key: row.service,
    title: h("a", { href: pageOf(app.name, "services") }, row.service),
    detail: isJob(app, row) ? schedule(app, row) : images[row.service]?.image.split("/").at(-1),
    aside: isJob(app, row) ? state("job") : readiness(row),
  }));

  return section("Services", null, list("Services", rows, "Loading…"));
}
