// The dialogs of the actions. The cluster plans each, and the texts here state only what always
// holds.

import { ask } from "./dialog.js";
import { pageOf } from "./model.js";

export function deploy({ source: { deployment, branch } }) {
  ask({
    title: `Deploy the newest commit of ${branch}?`,
    verb: "Deploy",
    change: () => ({ action: "deploy", deployment }),
    done: `Deploying ${deployment}`,
    next: () => pageOf(deployment),
  });
}

export function approve(deployment, commit) {
  ask({
    title: `Approve this commit of ${deployment}?`,
    text: "It is held because of the warnings below.",
    verb: "Approve",
    isRisky: true,
    change: () => ({ action: "approve", deployment, commit: commit.id }),
    done: "Approved the commit",
    next: () => pageOf(deployment),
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
      image: typed.trim() === current ? null : typed.trim(),
    }),
    done: `Updating ${deployment}/${service}`,
  });
}

export function backUp({ deployment, volume }) {
  ask({
    title: `Back up ${deployment}/${volume}?`,
    text: "Its containers keep running, except for a short pause at the end.",
    verb: "Back up",
    change: () => ({ action: "back_up", deployment, volume }),
    done: `Backing up ${volume}`,
  });
}

export function restore({ deployment, volume }, snapshot) {
  ask({
    title: `Restore ${deployment}/${volume}?`,
    verb: "Restore",
    isRisky: true,
    change: () => ({ action: "restore", deployment, volume, snapshot: snapshot.id }),
    done: `Restoring ${volume}`,
  });
}

export function openBackup({ deployment, volume, services: [service] }, snapshot) {
  ask({
    title: `Open this backup of ${deployment}/${volume}?`,
    text: "Production keeps running. Use the terminal of the copy to read its data.",
    verb: "Open",
    change: () => ({ action: "open_backup", deployment, service, snapshot: snapshot.id }),
    done: "Starting the copy",
    next: (receipt) => pageOf(receipt.deployment, "services"),
  });
}

export function runJob(deployment, service) {
  ask({
    title: `Run ${deployment}/${service} now?`,
    text: "It uses the variables and volumes of the running release.",
    verb: "Run",
    change: () => ({ action: "run_job", deployment, service }),
    done: `Started ${service}`,
    next: () => pageOf(deployment, "logs", service),
  });
}

export function beginMaintenance({ name }) {
  ask({
    title: `Begin maintenance of ${name}?`,
    text: "Containers keep running.",
    verb: "Begin maintenance",
    isRisky: true,
    fields: [["Message for clients (optional)", "input", {}]],
    change: (message) => ({ action: "maintenance", deployment: name, message }),
    done: `${name} is under maintenance`,
  });
}

export function endMaintenance({ name }) {
  ask({
    title: `End maintenance of ${name}?`,
    verb: "End maintenance",
    change: () => ({ action: "maintenance", deployment: name }),
    done: `Ended the maintenance of ${name}`,
  });
}

export function restart(deployment, service) {
  const name = service ? `${deployment}/${service}` : deployment;
  ask({
    title: `Restart ${name}?`,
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
        + "If the service has named volumes, its replicas share them, which damages a database.",
    verb: "Scale",
    fields: [["Replicas", "input", {
      type: "number", min: 0, max: 1000, value: wanted, required: true,
    }]],
    change: (count) => ({ action: "scale", deployment, service, replicas: Number(count) }),
    done: `Scaling ${deployment}/${service}`,
  });
}

/// `scope` is `release`, or `revision` to restore its sizes too.
export function rollback(deployment, to, scope) {
  ask({
    title: `Roll ${deployment} back to revision ${to}?`,
    text: "Data in volumes is not changed.",
    verb: "Roll back",
    change: () => ({ action: "rollback", deployment, to, release: scope === "release" }),
    done: `Rolling back ${deployment}`,
  });
}

export function applyVariables({ deployment }) {
  ask({
    title: `Apply the variables of ${deployment}?`,
    text: "The running release keeps its files and images.",
    verb: "Apply",
    change: () => ({ action: "apply_variables", deployment }),
    done: `Applying the variables of ${deployment}`,
  });
}

export function closePreview(deployment) {
  ask({
    title: `Close ${deployment}?`,
    text: "Its name is then blocked for an hour.",
    verb: "Close",
    isRisky: true,
    change: () => ({ action: "close_preview", deployment }),
    done: `Closed ${deployment}`,
    next: () => pageOf(deployment.split(".")[0]),
  });
}

export function pauseSource(deployment, pauses) {
  const verb = pauses ? "Pause" : "Resume";
  ask({
    title: `${verb} the source of ${deployment}?`,
    verb,
    change: () => ({ action: `${verb.toLowerCase()}_source`, deployment }),
    done: `${verb}d the source of ${deployment}`,
  });
}

export function promote({ deployment, revision }) {
  ask({
    title: `Promote revision ${revision} of ${deployment}?`,
    verb: "Promote",
    change: () => ({ action: "promote", deployment, revision }),
    done: `Promoting ${deployment}`,
  });
}

export function abort({ deployment, revision }) {
  ask({
    title: `Abort revision ${revision} of ${deployment}?`,
    text: "Data in volumes is not changed.",
    verb: "Abort",
    isRisky: true,
    change: () => ({ action: "abort", deployment, revision }),
    done: `Aborted the update of ${deployment}`,
  });
}

export function setVariable(deployment, known) {
  ask({
    title: `Set a variable of ${deployment}`,
    text: "This replaces any value of that name. For a line break, press Shift and Enter.",
    verb: "Set",
    fields: [
      ["Name", "input", { value: known, readonly: Boolean(known), required: true }],
      ["Value", "textarea", { rows: 3 }],
    ],
    change: (name, value) => ({ action: "variable", deployment, name, value }),
    done: "Stored the variable",
  });
}

export function removeVariable(deployment, name) {
  ask({
    title: `Remove ${name} from ${deployment}?`,
    verb: "Remove",
    isRisky: true,
    change: () => ({ action: "variable", deployment, name }),
    done: `Removed ${name}`,
  });
}

export function drain(node, isWanted) {
  ask({
    title: isWanted ? `Drain ${node}?` : `Undrain ${node}?`,
    verb: isWanted ? "Drain" : "Undrain",
    change: () => ({ node, drain: isWanted }),
    done: isWanted ? `Draining ${node}` : `${node} accepts replicas again`,
  });
}
