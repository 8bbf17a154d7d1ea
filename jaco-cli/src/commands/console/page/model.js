// Collects the documents of one deployment, which its pages pass around as `app`.

import { want } from "./data.js";

/// Returns the deployment as far as it has loaded. Until the first commit of a source is applied,
/// it has only `source` and `commits`.
export function load(name) {
  const answer = want(`status/${name}`, 2);
  const sources = want("sources", 3);
  const isAbsent = answer.error?.code === "deployment_not_found";
  const status = isAbsent ? undefined : answer.data;
  const source = sources.data?.sources.find((row) => row.deployment === name);

  return {
    name,
    /// The response that the page waits for, or whose error it shows.
    awaited: !status && !(isAbsent && source) && (isAbsent && !sources.data ? sources : answer),
    status,
    verdict: status?.verdicts[0],
    detail: status && want(`deployment/${name}`, 3).data,
    history: status && want(`history/${name}`, 3).data,
    source,
    commits: (source && want(`commits/${name}`, 3).data?.commits) ?? [],
  };
}

/// Returns true if the node that answers has no leader, so that its state may be outdated.
export function isCutOff() {
  const cluster = want("cluster", 4).data;

  return Boolean(cluster?.initialized && (!cluster.leader || want("status", 2).data?.stale));
}

/// Returns the address of a deployment's page, or of one of its tabs.
export function pageOf(...names) {
  return `#/deployment/${names.filter(Boolean).join("/")}`;
}

/// Returns the verdict on a deployment in one word.
export function headline(status, verdict) {
  if (!verdict) {
    return "not_deployed";
  }
  return status.stale ? "unknown" : verdict.headline;
}

export function isSevere({ severity }) {
  return severity === "outage" || severity === "failure";
}

export function hasCondition(verdict, kind) {
  return Boolean(verdict?.conditions.some((condition) => condition.kind === kind));
}

/// Returns the number of the revision that the current one has rolled back, if any.
export function justFailed({ revisions: [current], failed = [] }) {
  return failed.find((number) => number === current.revision - 1);
}
