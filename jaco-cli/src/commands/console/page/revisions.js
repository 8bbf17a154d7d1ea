// The revisions of a deployment, and the page of one with its changes and its output.

import * as actions from "./actions.js";
import { want } from "./data.js";
import { button, h } from "./dom.js";
import { ago, prose, shortId, state } from "./format.js";
import { entry, facts, heading, list, missing, section, table } from "./layout.js";
import { ARCHIVE_START, logBox } from "./lines.js";
import { justFailed, pageOf } from "./model.js";
import { may } from "./rights.js";

/// Maximum number of changes in an entry of the list.
const SHOWN = 4;

/// Renders all revisions, or the newest `limit` in brief.
export function revisions({ name, history }, limit) {
  const rows = history?.revisions.slice(0, limit).map((row) => entry({
    key: row.revision,
    title: h("a", { href: `#/revision/${name}/${row.revision}` },
      [`Revision ${row.revision}`, history.commits?.[row.revision]?.subject]
        .filter(Boolean).join(": ")),
    detail: [
      `${history.inputs?.[row.revision] ?? row.cause} by ${row.identity} · `, ago(row.at),
      !limit && changeList(history, row, SHOWN),
    ],
    aside: [outcome(history, row), !limit && rollbackButton(history, row)],
  }));

  return rows && section("Revisions",
    history.revisions.length > limit && h("a", { href: pageOf(name, "deploys") }, "All revisions"),
    list("Revisions", rows));
}

export function revision(deployment, number) {
  const answer = want(`history/${deployment}`, 2);
  if (!answer.data || answer.error?.code === "deployment_not_found") {
    return missing(answer);
  }
  const history = answer.data;
  const row = history.revisions.find((kept) => String(kept.revision) === number);
  if (!row) {
    return h("p", { class: "empty" }, `Revision ${number} of ${deployment} is not kept.`);
  }

  const hooks = (history.hooks ?? []).filter((hook) => hook.revision === row.revision);
  return [
    heading({
      title: `Revision ${number}`, parent: [deployment, pageOf(deployment, "deploys")],
      mark: outcome(history, row), tools: rollbackButton(history, row),
    }),
    facts([
      ["Applied", ago(row.at)], ["By", row.identity], ["Cause", row.cause],
      ["Release", release(history, row)], ["Commit", commit(history, row)],
    ]),
    (row.current || row.revision === justFailed(history)) && rollout(deployment, row.current),
    hooks.map((hook) => hookOutput(hook, row.current)),
    hasFailed(history, row) && !hooks.some((hook) => hook.failure)
      && section("Last lines of failed containers", null,
        logBox("Failed containers", { target: deployment, failed_revision: row.revision })),
    section("Changes", null, changeList(history, row, Infinity), diff(history, row)),
    section("Images", null, table("Images", [
      ["Service", ([service]) => service, "name"],
      ["Image", ([, { image }]) => h("code", null, image)],
    ], Object.entries(row.images), ([service]) => service, "No services.")),
  ];
}

function hasFailed(history, row) {
  return Boolean(history.failed?.includes(row.revision));
}

function isUnfinished(history, row) {
  return Boolean(history.unfinished?.includes(row.revision));
}

function outcome(history, row) {
  if (row.current) {
    return state("current");
  }
  if (hasFailed(history, row)) {
    return state("rolled_back");
  }
  return isUnfinished(history, row) && state("unfinished");
}

function rollbackButton(history, row) {
  const isTarget = !row.current && !hasFailed(history, row) && !isUnfinished(history, row);
  const isOperation = release(history, row) === release(history, history.revisions[0]);
  const scope = isOperation ? "revision" : "release";

  return isTarget && may("operate")
    && button("Roll back", () => actions.rollback(history.deployment, row.revision, scope));
}

function release(history, row) {
  return history.releases?.[row.revision] ?? "–";
}

function commit(history, row) {
  const source = history.commits?.[row.revision];

  return !source ? "–" : [
    h("code", null, shortId(source.id)), source.dirty && ", edited",
    source.subject && ` ${source.subject}`, source.author && `, by ${source.author}`,
  ];
}

/// Returns the response with the changes, or nothing for the oldest revision.
function changes(history, row) {
  // The time is in the key because a deployment that is created again reuses the numbers.
  const path = `changes/${history.deployment}/${row.revision}?${row.at}`;

  return row !== history.revisions.at(-1) ? want(path, 60) : undefined;
}

function changeList(history, row, limit) {
  const muted = (text) => h("div", { class: "muted" }, text);
  const answer = changes(history, row);
  if (!answer) {
    return muted(row.revision === 1 ? "first revision" : "earlier revisions are not kept");
  }
  if (!answer.data) {
    return missing(answer);
  }

  const { changes: lines, from } = answer.data;
  return [
    from !== row.revision - 1 && muted(`since revision ${from}:`),
    lines.slice(0, limit).map((line) => h("div", null, line)),
    lines.length > limit && muted(`and ${lines.length - limit} more`),
    lines.length === 0 && muted("no service, route or port"),
  ];
}

function diff(history, row) {
  const lines = changes(history, row)?.data?.diff ?? [];
  const kinds = { "+": "added", "-": "bad", "@": "muted" };

  return lines.length > 0 && h("div", { class: "lines", tabindex: 0 },
    lines.map((line) => h("div", { class: kinds[line[0]] }, line)));
}

/// Renders the latest rollout. A rollback stores its one cause with every service.
function rollout(deployment, isOwn) {
  const rows = want(`rollout/${deployment}`, 2).data?.services ?? [];
  if (!isOwn) {
    const cause = rows.find((row) => row.detail)?.detail;
    return cause && h("p", { key: "cause", class: "trouble" }, prose(cause));
  }

  return rows.length > 0 && section("Latest rollout", null, table("Rollout", [
    ["Service", (row) => row.service, "name"],
    ["State", (row) => state(row.status)],
    ["Detail", (row) => prose(row.detail ?? ""), "wide"],
  ], rows, (row) => row.service, ""));
}

function hookOutput({ service, kind, replica, passed, failure }, isCurrent) {
  const title = `${kind} of ${service}`;
  const live = want("status", 2).data?.replicas.find((row) => row.id === replica);
  const hasEnded = passed || Boolean(failure);
  const open = live?.state ?? (isCurrent ? "pending" : "unfinished");
  const query = { target: replica, since: ARCHIVE_START, follow: !hasEnded };

  return h("div", { key: replica },
    section(title, state(passed ? "completed" : failure ? "failed" : open),
      failure && h("p", { class: "why" }, prose(failure)),
      (hasEnded || live) && logBox(title, query, Boolean(live))));
}
