// The dialog that shows the plan of a change, and sends it once the user confirms.

import { renew, send } from "./data.js";
import { button, h, render } from "./dom.js";
import { prose } from "./format.js";
import { plan } from "./plans.js";

const dialog = document.getElementById("question");
const notice = document.getElementById("notice");

const NO_RESPONSE = {
  message: "The console did not respond.",
  hint: "A change that you have confirmed may still have been made. Check before you repeat it.",
};

/// The text and state of the open dialog.
let question = null;

// The next dialog must not show what was typed into this one.
dialog.addEventListener("close", () => dialog.open || dialog.replaceChildren());
addEventListener("hashchange", () => dialog.close());

/// Opens the dialog, with a `title`, an optional `text` and the button `verb`.
///
/// - `change` returns the request, given the values of the `fields`. It is sent only after its plan
///   has been shown.
/// - `done` is the message after a success, and `next` returns the page that opens then.
export function ask(asked) {
  question = asked;
  dialog.replaceChildren();
  draw();
  dialog.showModal();
  // The first button is Cancel, so that holding Enter confirms nothing.
  const first = dialog.querySelector(":read-write, button");
  first.focus();
  first.select?.();

  if (!asked.fields) {
    advance(asked);
  }
}

function draw() {
  const { title, text, fields = [], planned, error, isRisky, isBusy } = question;
  const onkeydown = (event) => {
    if (event.key === "Enter" && !event.shiftKey && !event.isComposing) {
      event.preventDefault();
      if (!event.repeat) {
        advance(question);
      }
    }
  };
  const oninput = () => {
    question.planned = undefined;
    draw();
  };
  // A spelling checker may send a secret to its vendor.
  const common = {
    autocomplete: "off", autocapitalize: "off", spellcheck: "false", readonly: isBusy,
    onkeydown, oninput,
  };

  render(dialog, [
    h("h2", { id: "question-title" }, title),
    text && h("p", { class: "muted" }, prose(text)),
    fields.map(([label, tag, properties]) =>
      h("label", null, label, h(tag, { ...common, ...properties }))),
    h("div", { class: "plan", role: "status" }, planned && plan(planned)),
    error && h("p", { class: "refusal", role: "alert" },
      prose(error.message),
      // The hint of this code refers to `--help`.
      error.hint && error.code !== "validation_failed" && h("small", null, prose(error.hint))),
    h("div", { key: "buttons", class: "buttons" },
      button("Cancel", () => dialog.close()),
      planned?.steps.length !== 0 && h("button", {
        type: "button", class: isRisky ? "risky" : "primary", "aria-disabled": isBusy && "true",
        // The second click of a double click must not confirm the plan that the first has loaded.
        onclick: (event) => event.detail < 2 && advance(question),
        onkeydown: (event) => !(event.repeat && event.key === "Enter"),
      }, nextStep(question))),
  ]);
}

function nextStep({ verb, planned, isBusy }) {
  if (!planned) {
    return isBusy ? "Planning…" : "Show plan";
  }
  return isBusy ? "Sending…" : verb;
}

/// Loads the plan if it is still missing, and otherwise sends the change.
async function advance(asked) {
  const inputs = [...dialog.querySelectorAll("input, textarea")];
  const isIdle = asked.isBusy || asked.planned?.steps.length === 0;
  if (isIdle || !inputs.every((input) => input.reportValidity())) {
    return;
  }
  const change = asked.change(...inputs.map((input) => input.value));
  Object.assign(asked, { isBusy: true, error: undefined });
  draw();

  try {
    if (asked.planned) {
      finish(asked, await send({ ...change, plan: asked.planned.id }));
    } else {
      asked.planned = await send(change, "plan");
    }
  } catch (error) {
    asked.error = error.message && !(error instanceof Error) ? error : NO_RESPONSE;
    asked.planned = error.kind === "plan_outdated"
      ? await send(change, "plan").catch(() => undefined) : undefined;
  }

  asked.isBusy = false;
  if (isOpen(asked)) {
    draw();
  } else if (asked.error) {
    notify(asked.error.message);
  }
}

function isOpen(asked) {
  return question === asked && dialog.open;
}

function finish(asked, receipt) {
  notify(receipt.revision ? `${asked.done}: revision ${receipt.revision}` : asked.done);
  renew();

  if (isOpen(asked)) {
    dialog.close();
    if (asked.next) {
      location.hash = asked.next(receipt);
    }
  }
}

function notify(message) {
  render(notice, prose(message));
  clearTimeout(notify.timer);
  notify.timer = setTimeout(() => notice.replaceChildren(), 4000 + 60 * message.length);
}
