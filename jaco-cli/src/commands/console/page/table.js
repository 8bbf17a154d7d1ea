// Tables and sections. On a narrow screen, each row becomes a block of labeled cells.

import { h } from "./dom.js";

/// Renders a table, or `empty` if there are no rows.
/// Each column is `[label, row => content, class]`.
export function table(label, columns, rows, key, empty) {
  if (rows.length === 0) {
    return h("p", { class: "empty" }, empty);
  }
  const head = columns.map(([name, , kind]) => h("th", { scope: "col", class: kind }, name));
  const cells = (row) => columns.map(([name, content, kind]) =>
    h("td", { "data-label": name, class: kind },
      kind === "do" ? content(row) : h("div", null, content(row))));
  return h("table", { "aria-label": label },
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
  return h("dl", { key: "facts" }, pairs.map(([name, value]) =>
    h("div", null, h("dt", null, name), h("dd", null, value))));
}

/// Renders the placeholder for a response that has not arrived.
export function missing(answer) {
  // Connection errors are reported only once, at the top of the page.
  const isRefused = answer.error?.code;
  const words = isRefused ? answer.error.message : answer.error ? "No data yet." : "Loading…";
  return h("p", { class: "empty" }, words);
}
