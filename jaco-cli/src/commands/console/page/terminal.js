// A terminal with a shell in a replica's container. The shell ends with this page.

import { redraw } from "./data.js";
import { button, h } from "./dom.js";

const encoder = new TextEncoder();

/// The shell of this page, from the click that opens it.
let shell = null;
addEventListener("hashchange", close);
addEventListener("pagehide", close);

export function terminal(replica) {
  const start = () => {
    close();
    shell = { key: crypto.randomUUID() };
    redraw();
  };

  return [
    h("div", { key: "title", class: "title" }, h("h1", null, `Terminal of ${replica}`),
      h("div", { class: "tools" }, (!shell || shell.hasEnded) && button("Open a shell", start))),
    h("p", { key: "state", class: "why", role: "status" },
      shell?.hasEnded ? "The shell has ended." : "The audit log records each shell."),
    shell &&
      h("div", { key: shell.key, id: "terminal", own: (node) => open(shell, node, replica) }),
  ];
}

async function open(own, node, replica) {
  const [{ Terminal }, { FitAddon }] = await Promise.all([
    import("./xterm.mjs"), import("./addon-fit.mjs"),
  ]);
  if (shell !== own) {
    return;
  }

  const screen = new Terminal({ fontFamily: getComputedStyle(node).fontFamily, fontSize: 13 });
  const fitter = new FitAddon();
  screen.loadAddon(fitter);
  screen.open(node);
  const observer = new ResizeObserver(() => fitter.fit());
  observer.observe(node);

  const socket = new WebSocket(`api/terminal/${replica}`);
  const send = (message) => socket.readyState === WebSocket.OPEN && socket.send(message);
  const sendSize = () => send(JSON.stringify([screen.rows, screen.cols]));
  screen.onData((text) => send(encoder.encode(text)));
  screen.onBinary((text) => send(Uint8Array.from(text, (letter) => letter.charCodeAt(0))));
  screen.onResize(sendSize);

  socket.binaryType = "arraybuffer";
  socket.onopen = () => {
    sendSize();
    screen.focus();
  };
  socket.onmessage = ({ data }) =>
    screen.write(typeof data === "string" ? `\r\n${data}\r\n` : new Uint8Array(data));
  socket.onclose = () => {
    own.hasEnded = true;
    screen.blur();
    redraw();
  };

  own.close = () => {
    socket.close();
    observer.disconnect();
    screen.dispose();
  };
}

function close() {
  shell?.close?.();
  shell = null;
}
