// A shell in a replica's container. It works line by line, so programs that draw a screen do not.

import { redraw, send } from "./data.js";
import { button, h } from "./dom.js";

const MAX_CHARACTERS = 200e3;
/// Sequences that set colours or titles, or move the cursor, and other control characters.
// oxlint-disable-next-line no-control-regex
const CONTROLS = /\x1b\[[0-?]*[ -/]*[@-~]|\x1b\][^\x07]*\x07|[\x00-\x08\x0b-\x1f]/g;
const INTERRUPT = "\x03";
const END_OF_INPUT = "\x04";

let shell = null;
addEventListener("hashchange", close);
addEventListener("pagehide", close);

export function terminal(replica) {
  const onsubmit = (event) => {
    event.preventDefault();
    const { line } = event.target.elements;
    type(`${line.value}\n`);
    line.value = "";
  };

  return [
    h("div", { key: "title", class: "title" }, h("h1", null, `Terminal of ${replica}`),
      h("div", { class: "tools" }, shell?.isOpen
        ? [button("Ctrl-C", () => type(INTERRUPT)), button("Ctrl-D", () => type(END_OF_INPUT))]
        : button("Open a shell", () => open(replica)))),
    h("pre", { key: "output", id: "terminal", role: "log", tabindex: 0 },
      shell?.text.replace(CONTROLS, "") ?? "The audit log records each shell."),
    shell?.isOpen && h("form", { key: "input", onsubmit }, h("input", {
      id: "command", name: "line", "aria-label": "Command", autocomplete: "off",
      autocapitalize: "off", spellcheck: "false",
      own: (input) => requestAnimationFrame(() => input.focus()),
    })),
  ];
}

async function open(replica) {
  close();
  const own = {
    id: crypto.randomUUID(), text: "", abort: new AbortController(), sent: Promise.resolve(),
  };
  shell = own;

  try {
    const response = await fetch(`api/terminal/${own.id}/${replica}`, {
      method: "POST", signal: own.abort.signal,
    });
    if (!response.ok) {
      throw await response.json();
    }

    own.isOpen = true;
    redraw();
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    for (let part = await reader.read(); !part.done; part = await reader.read()) {
      print(own, part.value);
    }
  } catch (error) {
    print(own, error.message);
  }

  own.isOpen = false;
  print(own, "\nThe shell has ended.");
}

function print(own, text) {
  own.text = (own.text + text).slice(-MAX_CHARACTERS);
  redraw();
  requestAnimationFrame(() => {
    const output = document.getElementById("terminal");
    output?.scrollTo(0, output.scrollHeight);
  });
}

/// Sends input after all earlier input, since parallel requests can overtake each other.
function type(text) {
  const own = shell;
  own.sent = own.sent.then(() => send(text, `terminal/${own.id}`))
    .catch((error) => print(own, `\n${error.message}\n`));
}

function close() {
  shell?.abort.abort();
  shell = null;
}
