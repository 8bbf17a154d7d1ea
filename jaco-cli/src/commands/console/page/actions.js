// Actions that change the cluster, each behind a confirmation dialog.

import { ask } from "./dialog.js";
import { h } from "./dom.js";
import { prose } from "./format.js";
import { hasCondition, pageOf } from "./model.js";
import { cautions, commitPlan, plan, steps } from "./plans.js";

/// Shows the plan of a rollback or a restore, which the cluster refuses once it has changed.
const WAY_BACK = {
  plan: ({ lines }) => lines.map((line) => h("div", null, prose(line))),
  pin: ({ id }) => ({ plan: id }),
};

const NEXT_APPLY = "Containers change only when you apply the variables or deploy, and only if "
  + "`environment` in jaco.yaml lists `cluster`.";

export function deploy({ source: { deployment, branch }, verdict }) {
  const isOnHold = ["maintenance", "stopped"].some((kind) => hasCondition(verdict, kind));

  ask({
    title: `Deploy ${deployment}?`,
    text: `This deploys the newest commit of ${branch}, with the stored variables.`,
    details: isOnHold && cautions([
      "Commits wait because of maintenance or a stopped service. This deploy does not wait, and "
        + "can start services and their migrations.",
    ]),
    verb: "Deploy",
    change: () => ({ action: "deploy", deployment }),
    plan: (planned) => [
      commitPlan(planned),
      planned.warnings.length > 0 && h("p", null, "The commit is then held until you approve it."),
    ],
    pin: ({ commit }) => ({ commit }),
    done: `Deploying ${deployment}`,
    next: pageOf(deployment),
  });
}

export function approve(deployment, commit) {
  ask({
    title: `Approve this commit of ${deployment}?`,
    text: "It is held because of the warnings below, and is deployed once you approve it.",
    details: commitPlan(commit),
    verb: "Approve",
    isRisky: true,
    change: () => ({ action: "approve", deployment, commit: commit.id }),
    done: "Approved the commit",
    next: pageOf(deployment),
  });
}

export function updateImage(deployment, service, current) {
  ask({
    title: `Update the image of ${deployment}/${service}`,
    text: "Keep the name to get the latest image of its tag. If you enter another, change it in "
      + "the project too, or the next deploy goes back.",
    verb: "Update",
    fields: [["Image", "input", { value: current, required: true }]],
    change: (typed) => ({
      action: "update_image", deployment, service,
      image: typed.trim() === current ? "" : typed.trim(),
    }),
    plan,
    done: `Updating ${deployment}/${service}`,
  });
}

export function backUp({ deployment, volume }) {
  ask({
    title: `Back up ${deployment}/${volume}?`,
    text: "Its containers keep running, except for a short pause at the end.",
    details: steps([
      ["Copy", "good", ["the changes of ", h("b", null, volume), " to the store"]],
      ["Test", "idle", "the backup, by restoring it to a scratch volume"],
    ]),
    verb: "Back up",
    change: () => ({ action: "back_up", deployment, volume }),
    done: `Backing up ${volume}`,
  });
}

export function restore({ deployment, volume }, snapshot) {
  ask({
    title: `Restore ${deployment}/${volume}?`,
    text: "The application loses everything that it has written since this backup.",
    verb: "Restore",
    isRisky: true,
    change: () => ({ action: "restore", deployment, volume, snapshot: snapshot.id }),
    ...WAY_BACK,
    done: `Restoring ${volume}`,
  });
}

export function runJob(deployment, service, image) {
  ask({
    title: `Run ${deployment}/${service} now?`,
    text: "It uses the variables and volumes of the running release.",
    details: steps([["Start", "good", ["one container of ", h("code", null, image)]]]),
    verb: "Run",
    change: () => ({ action: "run_job", deployment, service }),
    done: `Started ${service}`,
    next: pageOf(deployment, "logs", service),
  });
}

export function beginMaintenance({ name, status }) {
  ask({
    title: `Begin maintenance of ${name}?`,
    text: "Clients get a maintenance page with status 503. Containers keep running, and commits "
      + "and image updates wait.",
    details: steps(status.routes.map(({ domain, path }) => ["Close", "bad", domain + path])),
    verb: "Begin maintenance",
    isRisky: true,
    fields: [["Message for clients (optional)", "input", {}]],
    change: (message) => ({ action: "maintenance", deployment: name, on: true, message }),
    done: `${name} is under maintenance`,
  });
}

export function endMaintenance({ name, status }) {
  ask({
    title: `End maintenance of ${name}?`,
    text: "Clients reach the services again. Commits and image updates that have waited continue.",
    details: steps(status.routes.map(({ domain, path }) => ["Open", "good", domain + path])),
    verb: "End maintenance",
    change: () => ({ action: "maintenance", deployment: name, on: false }),
    done: `Ended the maintenance of ${name}`,
  });
}

export function restart(deployment, service) {
  const name = service ? `${deployment}/${service}` : deployment;
  ask({
    title: `Restart ${name}?`,
    text: "Its containers stop and start in turn, and keep their files.",
    verb: "Restart",
    change: () => ({ action: "restart", deployment, service }),
    done: `Restarting ${name}`,
  });
}

export function scale(deployment, { service, wanted, data_per_replica: isSplit }) {
  ask({
    title: `Scale ${deployment}/${service}`,
    text: isSplit
      ? "Each replica has its own volume, and new volumes start empty. Clients reach all replicas "
        + "under the same name, so a database would return different data from each."
      : "The replica count is kept until the deployment is applied with a different count. "
        + "Replicas share the named volumes of their service, which damages a database.",
    verb: "Scale",
    fields: [["Replicas", "input", {
      type: "number", min: 0, max: 1000, value: wanted, required: true,
    }]],
    change: (count) => ({ action: "scale", deployment, service, replicas: Number(count) }),
    done: `Scaling ${deployment}/${service}`,
  });
}

/// Shows the plan of a rollback. `scope` is `release`, or `revision` to restore its sizes too.
export function rollback(deployment, to, scope) {
  ask({
    title: `Roll ${deployment} back to revision ${to}?`,
    text: "Data in volumes is not changed. Commits and image updates wait until you resume them.",
    verb: "Roll back",
    change: () => ({ action: "rollback", deployment, to, release: scope === "release" }),
    ...WAY_BACK,
    done: `Rolling back ${deployment}`,
  });
}

export function applyVariables({ deployment, pending }) {
  ask({
    title: `Apply the variables of ${deployment}?`,
    text: `The running release gets the stored values of ${pending.join(", ")}. `
      + "Its files and images stay.",
    verb: "Apply",
    change: () => ({ action: "apply_variables", deployment }),
    plan,
    done: `Applying the variables of ${deployment}`,
  });
}

export function closePreview(deployment) {
  ask({
    title: `Close ${deployment}?`,
    text: "Its containers and volumes are removed, and its name is blocked for an hour.",
    verb: "Close",
    isRisky: true,
    change: () => ({ action: "close_preview", deployment }),
    done: `Closed ${deployment}`,
  });
}

export function pauseSource(deployment, pauses) {
  const verb = pauses ? "Pause" : "Resume";
  ask({
    title: `${verb} the source of ${deployment}?`,
    text: pauses
      ? "New commits are not deployed until it is resumed."
      : "The branch is deployed at once if its files have changed.",
    verb,
    change: () => ({ action: `${verb.toLowerCase()}_source`, deployment }),
    done: `${verb}d the source of ${deployment}`,
  });
}

export function promote({ deployment, revision }) {
  ask({
    title: `Promote revision ${revision} of ${deployment}?`,
    text: "The new version replaces all old replicas.",
    verb: "Promote",
    change: () => ({ action: "promote", deployment, revision }),
    done: `Promoting ${deployment}`,
  });
}

export function abort({ deployment, revision }) {
  ask({
    title: `Abort revision ${revision} of ${deployment}?`,
    text: "The update stops, even in the middle of a migration. The last healthy revision returns, "
      + "if there is one. Data in volumes is not changed.",
    verb: "Abort",
    isRisky: true,
    change: () => ({ action: "abort", deployment, revision }),
    done: `Aborted the update of ${deployment}`,
  });
}

export function setVariable(deployment, known) {
  ask({
    title: `Set a variable of ${deployment}`,
    text: `This replaces any value of that name. ${NEXT_APPLY}`,
    verb: "Set",
    fields: [
      ["Name", "input", { value: known, readonly: Boolean(known), required: true }],
      ["Value", "textarea", { rows: 3, required: true }],
    ],
    change: (name, value) => ({ action: "variable", deployment, name, value }),
    done: "Stored the variable",
  });
}

export function removeVariable(deployment, name) {
  ask({
    title: `Remove ${name} from ${deployment}?`,
    text: NEXT_APPLY,
    verb: "Remove",
    isRisky: true,
    change: () => ({ action: "variable", deployment, name }),
    done: `Removed ${name}`,
  });
}

export function drain(node, isWanted) {
  ask({
    title: isWanted ? `Drain ${node}?` : `Undrain ${node}?`,
    text: isWanted
      ? "Its replicas move to other nodes, except those with local data. It accepts no new ones."
      : "New replicas can be placed on it again.",
    verb: isWanted ? "Drain" : "Undrain",
    change: () => ({ action: "drain", node, drain: isWanted }),
    done: isWanted ? `Draining ${node}` : `${node} accepts replicas again`,
  });
}
