// The page's own samples of usage, for a shared console whose nodes keep no history.

import { want } from "./data.js";
import { isCutOff } from "./model.js";

const STEP_SECONDS = 10;
/// Number of samples in an hour.
const KEPT = 3600 / STEP_SECONDS;

/// The samples by the name of their deployment, and those of the cluster under `undefined`.
const taken = new Map();

/// Takes a sample of `app`, or of the cluster, if one is due. Returns all in the form of `usage`.
export function ownSamples(app) {
  const top = want("top", 2);
  if (!top.data) {
    return top;
  }

  const samples = taken.get(app?.name) ?? [];
  const last = samples.at(-1);
  if (!isCutOff() && (!last || top.at - Date.parse(last.at) >= STEP_SECONDS * 1000)) {
    const figures = app ? ofDeployment(top.data, app) : ofCluster(top.data);
    samples.push({ at: new Date(top.at).toISOString(), ...figures });
    taken.set(app?.name, samples.slice(-KEPT));
  }
  return { data: { samples, step_seconds: STEP_SECONDS } };
}

function ofCluster({ nodes, routes }) {
  const share = ({ used, capacity }) => (1000 * used) / capacity;
  const shares = nodes
    .filter(({ cpu, status }) => cpu.used >= 0 && cpu.capacity > 0 && status !== "unreachable")
    .map(({ hostname, cpu, memory }) => [hostname, { cpu: share(cpu), memory: share(memory) }]);

  return { nodes: Object.fromEntries(shares), ...traffic(routes) };
}

function ofDeployment({ replicas, routes }, { name, status }) {
  const ids = new Set(status.replicas.map(({ id }) => id));
  const measured = replicas.filter((row) => ids.has(row.id) && row.memory_bytes !== undefined);
  const own = {
    ...sums(measured, "cpu_millis", "memory_bytes"),
    ...traffic(routes.filter((row) => row.deployment === name)),
  };

  return { deployments: { [name]: own } };
}

function traffic(routes) {
  return sums(routes, "requests_per_minute", "errors_per_minute");
}

function sums(rows, ...fields) {
  return rows.length === 0 ? {} : Object.fromEntries(
    fields.map((field) => [field, rows.reduce((sum, row) => sum + row[field], 0)]));
}
