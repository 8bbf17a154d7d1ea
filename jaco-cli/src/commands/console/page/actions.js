// Actions that change the cluster, each behind a confirmation dialog.

import { button, h, render } from "./dom.js";
import { renew, send } from "./data.js";
import { prose } from "./format.js";

const dialog = document.getElementById("question");
const notice = document.getElementById("notice");

/// The text and state of the open dialog.
let question = null;

const NEXT_APPLY = "Running containers do not change. The next apply uses this, if `environment` "
  + "in jaco.yaml lists `cluster`.";

// The next dialog must not show what was typed into this one.
dialog.addEventListener("close", () => dialog.open || dialog.replaceChildren());
addEventListener("hashchange", () => dialog.close());

export function restart(deployment, service) {
  const name = service ? `${deployment}/${service}` : deployment;
  ask({
    title: `Restart ${name}?`,
    text: "Its replicas are replaced a few at a time, as in a rollout.",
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
export async function rollback(deployment, to, scope) {
  const plan = await fetch(`api/rollback/${deployment}/${to}/${scope}`)
    .then((response) => response.json())
    .catch(() => ({}));
  // A daemon of version 0.2 has no plan, and no releases.
  const action = plan.lines && scope === "release" ? "rollback_release" : "rollback";

  ask({
    title: `Roll ${deployment} back to revision ${to}?`,
    text: "Data in volumes is not changed. Commits and image updates wait until you resume them.",
    lines: plan.lines,
    verb: "Roll back",
    change: () => ({ action, deployment, from: plan.from, to }),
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
    done: `Applying the variables of ${deployment}`,
  });
}

export function closePreview(deployment) {
  ask({
    title: `Close ${deployment}?`,
    text: "Its containers and volumes are removed, and its name is blocked for an hour.",
    verb: "Close",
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
    done: "Stored the variable for the next apply",
  });
}

export function removeVariable(deployment, name) {
  ask({
    title: `Remove ${name} from ${deployment}?`,
    text: NEXT_APPLY,
    verb: "Remove",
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

function ask(next) {
  question = next;
  draw();
  dialog.showModal();
  // The first button is Cancel, so that holding Enter confirms nothing.
  const first = dialog.querySelector(":read-write, button");
  first.focus();
  first.select?.();
}

function draw() {
  const { title, text, verb, lines = [], fields = [], error, isSent } = question;
  const confirm = () => act(question);
  const onkeydown = (event) => {
    if (event.key === "Enter" && !event.repeat && event.target.tagName === "INPUT") {
      confirm();
    }
  };
  // A spelling checker may send a secret to its vendor.
  const common = { autocomplete: "off", spellcheck: "false", onkeydown };

  render(dialog, [
    h("h2", { id: "question-title" }, title),
    h("p", null, prose(text)),
    lines.map((line) => h("div", null, prose(line))),
    fields.map(([label, tag, properties]) =>
      h("p", null, h("label", null, label, h(tag, { ...common, ...properties })))),
    error && h("p", { class: "refusal", role: "alert" },
      error.message, error.hint && h("small", null, prose(error.hint))),
    h("div", { key: "buttons", class: "buttons" },
      button("Cancel", () => dialog.close()),
      h("button", { type: "button", class: "verb", onclick: confirm },
        isSent ? "Sending…" : verb)),
  ]);
}

async function act(asked) {
  const inputs = [...dialog.querySelectorAll("input, textarea")];
  if (asked.isSent || !inputs.every((input) => input.reportValidity())) {
    return;
  }
  Object.assign(asked, { isSent: true, error: undefined });
  const change = asked.change(...inputs.map((input) => input.value));
  draw();
  try {
    const result = await send(change);
    const done = result.revision ? `${asked.done}: revision ${result.revision}` : asked.done;
    notify([done, ...result.notices ?? []].join(". "));
    if (question === asked) {
      dialog.close();
    }
  } catch (error) {
    const unreachable = { message: "The console is not responding: run `jaco console` again." };
    asked.error = error.message && !(error instanceof Error) ? error : unreachable;
    asked.isSent = false;
    if (question === asked && dialog.open) {
      draw();
    } else {
      notify(asked.error.message);
    }
  }
  renew();
}

function notify(message) {
  notice.textContent = message;
  notice.className = "shown";
  clearTimeout(notify.timer);
  notify.timer = setTimeout(() => { notice.className = ""; }, 4000 + 60 * message.length);
}
