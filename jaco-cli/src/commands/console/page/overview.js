// The overview: outages first, then deployments, nodes, usage and advice.

import { want } from "./data.js";
import { h } from "./dom.js";
import { ago, badge, count, errors, prose, rate, sentence, state } from "./format.js";
import { advice, entry, heading, linkButton, list, missing, panel, section } from "./layout.js";
import { headline, isSevere, pageOf } from "./model.js";
import { nodes } from "./nodes.js";
import { clusterUsage } from "./plots.js";
import { limits } from "./rights.js";
import { sites } from "./routes.js";
import { failureTitle, reasons } from "./trouble.js";

/// Number of alerts shown before the rest are folded, so that the deployments stay in view.
const SHOWN = 3;
const SEVERITIES = ["outage", "failure", "warning"];

export function overview() {
  const status = want("status", 2);
  const findings = want("doctor", 10).data?.findings ?? [];
  const apps = status.data ? listed(status.data) : [];
  const all = alerts(apps, findings).map(alertPanel);

  return [
    heading({ title: "Overview", below: limits() }),
    all.slice(0, SHOWN),
    all.length > SHOWN && h("details", { key: "more", class: "folded" },
      h("summary", null, count(all.length - SHOWN, "more problem")), all.slice(SHOWN)),
    section("Deployments", null, status.data ? deployments(apps, status.data) : missing(status)),
    nodes(),
    clusterUsage(),
    recommendations(findings.filter((finding) => !isSevere(finding))),
  ];
}

/// Returns the deployments, and the sources that have none yet. Previews belong to their parent,
/// if the caller can see it.
function listed({ verdicts }) {
  const sources = want("sources", 4).data?.sources ?? [];
  const names = [...new Set([...verdicts, ...sources].map((row) => row.deployment))].sort();
  const hasParent = (name) => name.includes(".") && names.includes(name.split(".")[0]);

  return names.filter((name) => !hasParent(name)).map((name) => ({
    name,
    verdict: verdicts.find((row) => row.deployment === name),
    source: sources.find((row) => row.deployment === name),
    previews: names.filter((other) => other.startsWith(`${name}.`)),
  }));
}

/// Returns one alert for each deployment in trouble, and the other severe findings.
function alerts(apps, findings) {
  const own = apps.map(alertOf).filter(Boolean);
  const others = findings.filter(isSevere)
    .filter((finding) => own.every((alert) => alert.deployment !== finding.deployment))
    .map((finding) => ({
      ...finding,
      title: `${finding.deployment ?? finding.node ?? "The cluster"} needs attention`,
      content: [
        h("p", null, prose(sentence(finding.problem))),
        !causeOf(finding) && advice([finding.advice]),
      ],
    }));

  const rank = ({ severity }) => SEVERITIES.indexOf(severity);
  return [...others, ...own].sort((one, other) => rank(one) - rank(other));
}

function alertOf({ name, verdict, source }) {
  const alert = (severity, title, content) => ({ deployment: name, severity, title, content });
  const severe = verdict?.conditions.filter(isSevere) ?? [];
  const head = source?.head;

  if (severe.some(({ kind }) => kind !== "rolled_back" && kind !== "source")) {
    return alert(severe[0].severity, failureTitle(verdict), reasons(severe)[0]);
  }
  if (head?.state === "held") {
    return alert("warning", `A commit of ${name} waits for approval`, h("p", null, head.subject));
  }

  const find = (kind) => verdict?.conditions.find((condition) => condition.kind === kind);
  const canary = find("awaits_promotion");
  if (canary) {
    return alert("warning", `A canary of ${name} waits for promotion`, reasons([canary]));
  }

  const rollback = find("rolled_back");
  if (rollback?.is_aborted) {
    return alert("warning", `The last deploy of ${name} was aborted`, reasons([rollback]));
  }

  const cause = head?.state === "failed" ? { message: head.reason ?? head.subject } : rollback;
  return cause && alert("failure", `The last deploy of ${name} failed`, reasons([cause]));
}

function alertPanel(alert) {
  const cause = causeOf(alert);
  const label = isSevere(alert) ? "See why" : "See details";

  return h("div", { key: alert.title + alert.problem, class: "brief" },
    panel(alert.severity === "outage" ? "bad" : "busy", alert.title,
      cause && linkButton(label, cause), alert.content));
}

/// Returns the page that explains a finding.
function causeOf({ deployment, node }) {
  return deployment ? pageOf(deployment) : node && `#/node/${node}`;
}

function deployments(apps, status) {
  if (apps.length === 0) {
    return h("p", { class: "empty" },
      prose("No deployments. Run `jaco deploy` in a directory with a compose file to create one."));
  }

  return h("ul", { class: "apps" }, apps.map((app) => deploymentCard(app, status)));
}

function deploymentCard({ name, verdict, source, previews }, status) {
  const own = (rows = []) => rows.filter((row) => row.deployment === name);
  const traffic = own(want("top", 2).data?.routes);
  const [requests, failures] = ["requests_per_minute", "errors_per_minute"]
    .map((field) => traffic.reduce((sum, route) => sum + route[field], 0));
  const running = own(status.replicas).filter((row) => row.state === "running" && !row.one_off);
  const head = source?.head;

  return h("li", { key: name, class: "card" },
    h("div", { class: "spread" }, h("h3", null, h("a", { href: pageOf(name) }, name)),
      badge(headline(status, verdict))),
    h("div", { class: "sites" }, sites(own(status.routes), 1) || "No public address"),
    h("div", { class: "spread why" }, head
      ? [h("span", { class: "clipped" }, head.subject),
        head.state === "live" ? ago(head.seen_at) : state(head.state)]
      : verdict && `Revision ${verdict.revision}`),
    h("div", { class: "figures why" },
      h("span", null, `${running.length} running`),
      requests > 0 && h("span", null, `Requests ${rate(requests)}`),
      failures > 0 && h("span", null, "Errors ", errors(failures, requests)),
      previews.length > 0 && h("span", null, count(previews.length, "preview"))));
}

function recommendations(findings) {
  // Show a problem only once if several nodes share it.
  const problems = new Map();
  for (const finding of findings) {
    const key = finding.problem + finding.advice;
    problems.set(key, [...problems.get(key) ?? [], finding]);
  }

  const rows = [...problems].map(([key, same]) => entry({
    key,
    title: prose(same[0].problem),
    detail: prose(same[0].advice),
    aside: same.filter(causeOf).map((finding) =>
      h("a", { href: causeOf(finding) }, finding.deployment ?? finding.node)),
  }));
  return rows.length > 0 && section("Advice", null, list("Advice", rows));
}
