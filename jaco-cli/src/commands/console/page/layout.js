// The building blocks of pages: headings, panels, cards, lists and tables.

import { h } from "./dom.js";
import { prose } from "./format.js";

/// Renders the top of a page. `parent` is the label and address of the page above it.
export function heading({ title, parent, mark, below, tools }) {
  return h("div", { key: "title", class: "title" },
    h("div", null,
      parent && h("a", { class: "parent", href: parent[1] }, parent[0]),
      h("div", { class: "named" }, h("h1", null, title), mark),
      below && h("div", { class: "sites" }, below)),
    h("div", { class: "tools" }, tools));
}

/// Renders a message that stands out. `tone` is `bad`, `busy` or `info`.
export function panel(tone, title, tools, ...content) {
  return h("section", { key: title, class: `panel panel-${tone}` },
    h("h2", null, prose(title)), h("div", { class: "content" }, content),
    h("div", { class: "tools" }, tools));
}

/// Renders advice folded, since its commands are of no use to a person with only a browser.
export function advice(texts) {
  const distinct = [...new Set(texts)].filter(Boolean);

  return distinct.length > 0 && h("details", { key: "advice", class: "why" },
    h("summary", null, "From a terminal"), distinct.map((text) => h("p", null, prose(text))));
}

export function card({ title, mark, detail, tools }, ...content) {
  return h("div", { key: title, class: "card group" },
    h("div", { class: "entry" },
      h("div", null, h("div", { class: "named" }, h("h3", null, title), mark),
        h("div", { class: "why" }, detail)),
      h("div", { class: "tools" }, tools)),
    content);
}

/// Renders the results of `entry`, or `empty` if there are none.
export function list(label, entries, empty) {
  return entries.length === 0 ? h("p", { class: "empty" }, empty)
    : h("ul", { class: "card entries", "aria-label": label }, entries);
}

export function entry({ key, title, detail, aside }) {
  return h("li", { key, class: "entry" },
    h("div", null, h("div", { class: "subject" }, title), h("div", { class: "why" }, detail)),
    h("div", { class: "tools" }, aside));
}

export function linkButton(label, href) {
  return h("a", { key: label, class: "button", href }, label);
}

/// Renders buttons behind one label.
export function menu(label, buttons) {
  return h("details", { key: label, class: "menu" },
    h("summary", { class: "button" }, label), h("div", { class: "card" }, buttons));
}

/// Closes the open menu. Its label takes the focus, so that a dialog can return it there.
function closeMenu({ target }) {
  const open = document.querySelector(".menu[open]");
  if (open?.contains(target)) {
    open.firstChild.focus();
  }
  open?.removeAttribute("open");
}

addEventListener("keydown", (event) => event.key === "Escape" && closeMenu(event));
addEventListener("click", (event) => event.target.matches(".menu summary") || closeMenu(event),
  { capture: true });

/// Renders a table, or `empty` if there are no rows.
/// Each column is `[label, row => content, class]`. On a narrow screen, each cell has its label.
export function table(label, columns, rows, key, empty) {
  if (rows.length === 0) {
    return h("p", { class: "empty" }, empty);
  }
  const head = columns.map(([name, , kind]) => h("th", { scope: "col", class: kind }, name));
  const cells = (row) => columns.map(([name, content, kind]) =>
    h("td", { "data-label": name, class: kind }, h("div", null, content(row))));
  return h("table", { class: "card", "aria-label": label },
    h("thead", null, h("tr", null, head)),
    h("tbody", null, rows.map((row) => h("tr", { key: key(row) }, cells(row)))));
}

/// Renders a titled section, with `tools` next to the title.
export function section(title, tools, ...content) {
  return h("section", { key: title },
    h("div", { class: "head" }, h("h2", null, title), h("div", { class: "tools" }, tools)),
    content);
}

/// Renders pairs of a name and a value.
export function facts(pairs) {
  return h("dl", { key: "facts", class: "card" }, pairs.filter(Boolean).map(([name, value]) =>
    h("div", null, h("dt", null, name), h("dd", null, value))));
}

/// Renders the placeholder for a response that has not arrived.
export function missing(answer) {
  // Connection errors are reported only once, at the top of the page.
  const isRefused = answer.error?.code;
  const words = isRefused ? answer.error.message : answer.error ? "No data yet." : "Loading…";
  return h("p", { class: "empty" }, words);
}
