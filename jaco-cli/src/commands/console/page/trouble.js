// The panels that lead a deployment's summary: failures with their reason and last lines, the
// update in progress, and decisions that wait for a person.

import * as actions from "./actions.js";
import { buildOutput, commitLink } from "./commits.js";
import { want } from "./data.js";
import { button, h } from "./dom.js";
import { prose, sentence } from "./format.js";
import { advice, linkButton, panel } from "./layout.js";
import { ARCHIVE_START, logBox } from "./lines.js";
import { hasCondition, isSevere, justFailed, pageOf } from "./model.js";
import { may } from "./rights.js";
import { pendingVariables } from "./variables.js";

const LAST_LINES = 12;
/// Maximum number of services whose last lines are shown.
const LOGS_SHOWN = 2;

/// The conditions that a service's own output may explain.
const IN_LOG = [
  "crash_loop", "job_failed", "port_closed", "replica_failed", "replica_stuck", "rollout_paused",
  "scheduled_job_failing",
];
/// The conditions that have a panel of their own.
const SEPARATE = ["maintenance", "rolled_back", "source", "variables_pending"];

export function trouble(app) {
  const conditions = (app.verdict?.conditions ?? []).filter(({ kind }) => !SEPARATE.includes(kind));
  const progress = conditions.filter(({ severity }) => severity === "progress");
  const rest = conditions.filter((row) => !isSevere(row) && !progress.includes(row));

  return [
    failures(app),
    app.source && headCommit(app),
    app.status && update(app, progress),
    hasCondition(app.verdict, "maintenance") && maintenance(app),
    hasCondition(app.verdict, "variables_pending") && pendingVariables(app),
    remarks(app, rest),
  ];
}

/// Renders the current failures, and the last deploy if it has gone back.
export function failures(app) {
  const severe = (app.verdict?.conditions ?? [])
    .filter((row) => isSevere(row) && !SEPARATE.includes(row.kind));

  return [severe.length > 0 && failure(app, severe), rolledBack(app)];
}

/// Renders conditions as sentences. An outage is left out if another condition names its cause.
export function reasons(conditions) {
  const isExplained = (outage) => outage.kind === "service_down"
    && conditions.some((other) => other !== outage && other.service === outage.service);

  return conditions.filter((row) => !isExplained(row)).map(({ subject, message }) => h("p", null,
    subject ? [h("b", null, subject), ": ", prose(message)] : prose(sentence(message))));
}

/// Returns the title for a verdict that has a severe condition.
export function failureTitle({ deployment, headline }) {
  const titles = { down: `${deployment} is down`, stuck: `The update of ${deployment} is stuck` };

  return titles[headline] ?? `${deployment} has a failure`;
}

function failure(app, conditions) {
  const { name, status, verdict } = app;
  const failing = new Set(conditions.filter(({ kind }) => IN_LOG.includes(kind))
    .map(({ service }) => service));
  // A failing route names no service, so the lines of all are shown.
  const hasFailingRoute = hasCondition(verdict, "route_failing")
    || hasCondition(verdict, "page_failing");
  if (failing.size === 0 && hasFailingRoute) {
    failing.add(undefined);
  }

  const output = [...failing].slice(0, LOGS_SHOWN).map((service) => {
    const runs = status.replicas.filter((row) => row.service === service)
      .map((row) => row.state + row.started_at);
    const target = service ? `${name}/${service}` : name;
    return lastLines(service ?? name, { target }, runs.join());
  });
  return panel("bad", failureTitle(verdict), linkButton("All logs", pageOf(name, "logs")),
    reasons(conditions), hookLines(app, verdict.revision) ?? output,
    advice(conditions.map((row) => row.advice)));
}

function rolledBack(app) {
  const { name, verdict, history, commits } = app;
  const failed = history && justFailed(history);
  // A rollback stores its one cause with every service.
  const cause = verdict?.conditions.find(({ kind }) => kind === "rolled_back");
  if (!cause) {
    return null;
  }

  if (cause.is_aborted) {
    return panel("info", "The last deploy was aborted", null, reasons([cause]));
  }

  const commit = failed && commits.find((row) => row.revision === failed);
  return panel("bad", "The last deploy was rolled back",
    failed && linkButton("Changes and output", `#/revision/${name}/${failed}`),
    commit && h("p", null, commitLink(name, commit)), reasons([cause]),
    failed && revisionLines(app, failed));
}

function revisionLines(app, revision) {
  return hookLines(app, revision)
    ?? lastLines(`revision ${revision}`, { target: app.name, failed_revision: revision });
}

function hookLines({ history }, revision) {
  const hook = history?.hooks?.find((row) => row.revision === revision && row.failure);

  return hook && lastLines(`${hook.kind} of ${hook.service}`,
    { target: hook.replica, since: ARCHIVE_START });
}

function lastLines(origin, query, version) {
  const label = `Last lines of ${origin}`;

  return h("div", { key: label }, h("h3", { class: "label" }, label),
    logBox(label, { ...query, tail: LAST_LINES }, version));
}

/// Renders the newest commit, unless it is live or the panels of its revision describe it.
function headCommit(app) {
  const { name, source, verdict, history, commits: [head] } = app;
  const isDescribed = head?.revision && (head.revision === verdict?.revision
    || (hasCondition(verdict, "rolled_back") && history && head.revision === justFailed(history)));
  const [tone, title] = {
    failed: ["bad", "The newest commit failed"],
    held: ["busy", "A commit waits for approval"],
    building: ["info", "Building the newest commit"],
    waiting: ["info", "The newest commit is waiting"],
  }[head?.state] ?? [];

  if (!title || (isDescribed && head.state === "failed")) {
    return sourceNote(source, Boolean(title));
  }
  const hasLines = head.has_output && !head.revision && ["building", "failed"].includes(head.state);
  const texts = head.state === "held" && head.warnings?.length ? head.warnings : [head.reason];
  return [
    panel(tone, title,
      head.state === "held" && may("deploy") && button("Review", () => actions.approve(name, head)),
      h("p", null, commitLink(name, head)),
      texts.filter(Boolean).map((text) => h("p", null, prose(sentence(text)))),
      head.state === "failed" && head.revision && history && revisionLines(app, head.revision),
      hasLines && buildOutput(name, head, LAST_LINES)),
    sourceNote(source, true),
  ];
}

/// Renders the reason why the deployment differs from its branch, unless that `isExplained`.
function sourceNote({ deployment, branch, state, detail, is_paused: isPaused }, isExplained) {
  if (isPaused) {
    return panel("info", "Automatic deploys are paused",
      may("deploy") && button("Resume", () => actions.pauseSource(deployment, false)),
      h("p", null, `New commits on ${branch} wait until you resume.`));
  }

  const [tone, title] = state === "failing" ? ["bad", `Cannot deploy ${branch}`]
    : ["info", `Differs from ${branch} until its next change`];
  return detail && !isExplained && ["differs", "failing"].includes(state)
    && panel(tone, title, null, h("p", null, prose(sentence(detail))));
}

function update({ name, status, verdict }, conditions) {
  const report = want(`rollout/${name}`, 2).data;
  const open = (report?.services ?? [])
    .filter((row) => ["in_progress", "paused"].includes(row.status));
  if (open.length + conditions.length === 0) {
    return null;
  }

  // An abort would accept half-restored data, which the command explains and a button cannot.
  const mayDecide = may("deploy") && open.length > 0 && !report.partial_restore
    && status.deployments[0]?.status !== "rolling_back";
  return panel("info", `Rollout of revision ${verdict.revision}`, mayDecide && [
    button("Abort", () => actions.abort(report)),
    open.some((row) => row.canary && row.status === "in_progress")
      && button("Promote", () => actions.promote(report), "primary"),
  ], reasons(conditions));
}

function maintenance(app) {
  return panel("busy", "Under maintenance",
    may("operate") && button("End maintenance", () => actions.endMaintenance(app)),
    h("p", null, "Clients get the maintenance page. Automatic updates wait."));
}

function remarks({ name, status, verdict }, conditions) {
  const certificates = (status?.certs ?? []).map((row) =>
    ({ subject: `certificate of ${row.domain}`, message: row.warning ?? row.last_error }));
  const all = [...conditions, ...certificates.filter((row) => row.message)];

  return all.length > 0 && panel("busy", "Notices",
    hasCondition(verdict, "image_outdated") && linkButton("See images", pageOf(name, "services")),
    reasons(all), advice(all.map((row) => row.advice)));
}
