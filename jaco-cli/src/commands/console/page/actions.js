// Actions that change the cluster, each behind a confirmation dialog.

import { h, render } from "./dom.js";
import { renew, send } from "./data.js";
import { prose } from "./format.js";

const dialog = document.getElementById("question");
const notice = document.getElementById("notice");

/// The text and state of the open dialog.
let question = null;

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
    number: wanted,
    change: (number) => ({ action: "scale", deployment, service, replicas: number }),
    done: `Scaling ${deployment}/${service}`,
  });
}

export function rollback(deployment, revision) {
  ask({
    title: `Roll ${deployment} back to revision ${revision}?`,
    text: "It is rolled out again as a new revision. Data in volumes is not changed.",
    verb: "Roll back",
    change: () => ({ action: "rollback", deployment, to: revision }),
    done: `Rolling back ${deployment}`,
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
  const first = dialog.querySelector("input") ?? dialog.querySelector(".verb");
  first.focus();
  first.select?.();
}

function draw() {
  const { title, text, verb, number, error, isSent } = question;
  const confirm = () => act(question);
  const input = number !== undefined && h("label", null, "Replicas ", h("input", {
    type: "number", min: 0, max: 1000, value: number, disabled: isSent,
    onkeydown: (event) => {
      if (event.key === "Enter") {
        confirm();
      }
    },
  }));
  render(dialog, [
    h("h2", { id: "question-title" }, title),
    h("p", null, text),
    input && h("p", null, input),
    error && h("p", { class: "refusal", role: "alert" },
      error.message, error.hint && h("small", null, prose(error.hint))),
    h("div", { class: "buttons" },
      h("button", { type: "button", onclick: () => dialog.close() }, "Cancel"),
      h("button", { type: "button", class: "verb", disabled: isSent, onclick: confirm },
        isSent ? "Sending…" : verb)),
  ]);
}

async function act(asked) {
  const input = dialog.querySelector("input");
  if (asked.isSent || (input && !input.reportValidity())) {
    return;
  }
  Object.assign(asked, { isSent: true, error: undefined });
  const change = asked.change(input?.valueAsNumber);
  draw();
  try {
    const result = await send(change);
    notify(result.revision ? `${asked.done}: revision ${result.revision}` : asked.done);
    if (question === asked) {
      dialog.close();
    }
  } catch (error) {
    const unreachable = { message: "The console is not responding: run `jaco console` again." };
    asked.error = error.message && !(error instanceof Error) ? error : unreachable;
    asked.isSent = false;
    if (question === asked) {
      draw();
    }
  }
  renew();
}

function notify(message) {
  notice.textContent = message;
  notice.className = "shown";
  clearTimeout(notify.timer);
  notify.timer = setTimeout(() => { notice.className = ""; }, 6000);
}
