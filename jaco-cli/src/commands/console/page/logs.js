// The tab with the log of a deployment or service.

import { redraw } from "./data.js";
import { h } from "./dom.js";
import { FULL_TAIL, address, logBox } from "./lines.js";
import { pageOf } from "./model.js";

/// Number of existing lines of each replica with which the live log begins.
const TAIL = 300;
/// Time without typing after which a search begins, in milliseconds.
const SEARCH_AFTER = 400;

const LIVE = "Live";
const RANGES = {
  [LIVE]: { follow: true },
  "Last 15 minutes": { since: "15m" },
  "Last hour": { since: "1h" },
  "Last day": { since: "24h" },
  "Last week": { since: "168h" },
  "Removed containers": { previous: true },
};

/// The controls of the log that is shown.
let view = {};

export function logs(app, service = "") {
  const target = service ? `${app.name}/${service}` : app.name;
  if (view.name !== app.name) {
    view = { name: app.name, range: LIVE, search: "" };
  }

  const query = { target, ...RANGES[view.range], grep: pattern(view.search) };
  return h("div", { class: "log" },
    h("div", { class: "filters" },
      serviceList(app, service), rangeList(), searchField(), h("a", {
        class: "button", download: `${target.replace("/", "-")}.log`,
        href: address({ ...query, follow: false, download: true }),
      }, "Download")),
    logBox("Log", { ...query, tail: query.follow ? TAIL : FULL_TAIL }));
}

function serviceList({ name, detail }, shown) {
  const onchange = (event) => { location.hash = pageOf(name, "logs", event.target.value); };
  const names = ["", ...(detail?.services ?? []).map((row) => row.service)];

  // New options replace the user's choice when the address changes, as with the Back button.
  return h("select", { "aria-label": "Service", onchange }, names.map((value) => h("option",
    { key: `${shown}/${value}`, value, selected: value === shown }, value || "All services")));
}

/// Returns a regular expression for a text in any case.
function pattern(text) {
  return text && `(?i)${text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")}`;
}

function rangeList() {
  const onchange = (event) => {
    view.range = event.target.value;
    redraw();
  };

  return h("select", { "aria-label": "Time range", onchange },
    Object.keys(RANGES).map((name) => h("option", { selected: name === view.range }, name)));
}

function searchField() {
  const shown = view;
  const oninput = (event) => {
    clearTimeout(shown.timer);
    shown.timer = setTimeout(() => {
      shown.search = event.target.value;
      redraw();
    }, SEARCH_AFTER);
  };

  return h("input", {
    type: "search", placeholder: "Search", "aria-label": "Search lines", value: view.search,
    oninput,
  });
}
