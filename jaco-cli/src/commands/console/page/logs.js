// The tab with the log of a deployment or service.

import { redraw } from "./data.js";
import { button, h } from "./dom.js";
import { ARCHIVE_START, address, load, logBox, pageBox } from "./lines.js";
import { pageOf } from "./model.js";

/// Number of existing lines of each replica with which the live log begins.
const TAIL = 300;
/// Number of lines on a page, and on each side of a chosen line.
const PAGE = 500;
const AROUND = 20;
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
  // A search looks back, since few of its matches are among the newest lines.
  if (query.follow && query.grep) {
    Object.assign(query, { follow: false, since: ARCHIVE_START });
  }

  return h("div", { class: "log" },
    h("div", { class: "filters" }, serviceList(app, service), rangeList(), searchField(),
      downloadLink(query)),
    query.follow ? logBox("Log", { ...query, tail: TAIL }) : pages(query));
}

function downloadLink(query) {
  // A time also selects the lines of replicas that have been replaced since.
  const shownSince = () => [...document.querySelectorAll(".log [data-at]")]
    .map((line) => line.dataset.at).sort()[0];
  const href = () => address({
    ...query, follow: false, download: true, since: query.follow ? shownSince() : query.since,
  });

  return h("a", {
    class: "button", download: `${query.target.replace("/", "-")}.log`, href: href(),
    onclick: (event) => { event.currentTarget.href = href(); },
  }, "Download");
}

/// Renders one page of a log, or the lines around one of its lines.
function pages(query) {
  if (view.pages?.address !== address(query)) {
    view.pages = { address: address(query), shown: [] };
    turn(view.pages, () => olderPage(query));
  }

  const own = view.pages;
  const page = own.shown.at(-1);
  if (!page || own.isLoading) {
    return h("p", { class: "empty" }, "Loading…");
  }

  const decorate = (node, line) => {
    node.classList.toggle("chosen", line === page.chosen);
    if (!page.chosen) {
      const open = () => turn(own, () => around(line));
      node.classList.add("match");
      Object.assign(node, { tabIndex: 0, title: "Show the surrounding lines" });
      node.onclick = () => getSelection().isCollapsed && open();
      node.onkeydown = (event) => event.key === "Enter" && open();
    }
  };
  const back = () => {
    own.shown.pop();
    redraw();
  };
  const older = () => turn(own, () => olderPage(query, page.olderUntil));

  return [
    h("div", { key: "pages", class: "pages" },
      page.olderUntil && button("Older lines", older),
      own.shown.length > 1 && button(page.chosen ? "Back to the list" : "Newer lines", back)),
    pageBox("Log", `${own.address} ${own.shown.length} ${page.chosen?.at}`, page, decorate),
  ];
}

async function turn(own, loadPage) {
  own.isLoading = true;
  redraw();
  own.shown.push(await loadPage());
  own.isLoading = false;
  redraw();
}

async function olderPage(query, until) {
  const { lines, errors } = await load({ ...query, until, tail: PAGE + 1 });
  if (lines.length <= PAGE) {
    return { lines, errors };
  }

  // The next page begins with the instant of the first line that this one omits.
  const omitted = lines.at(-PAGE - 1).at;
  const later = lines.filter((line) => Date.parse(line.at) > Date.parse(omitted));
  return later.length > 0 ? { lines: later, errors, olderUntil: omitted }
    : { lines, errors, olderUntil: shifted(omitted, -1) };
}

/// Loads the lines of the same replica before and after a line.
async function around(line) {
  const { replica: target, at } = line;
  const [before, from] = await Promise.all([
    load({ target, since: ARCHIVE_START, until: shifted(at, -1), tail: AROUND }),
    load({ target, since: at }, PAGE),
  ]);

  const position = from.lines.findIndex(({ text }) => text === line.text);
  const lines = [...before.lines, ...from.lines.slice(0, position + 1 + AROUND)];
  return {
    lines: lines.slice(-2 * AROUND - 1),
    errors: [...before.errors, ...from.errors],
    chosen: from.lines[position] ?? line,
  };
}

function shifted(at, milliseconds) {
  return new Date(Date.parse(at) + milliseconds).toISOString();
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
