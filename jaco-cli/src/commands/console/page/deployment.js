// The page of a deployment: its heading, its main actions and its tabs.

import * as actions from "./actions.js";
import { commits, sourceSettings } from "./commits.js";
import { button, h } from "./dom.js";
import { badge } from "./format.js";
import { heading, menu, missing } from "./layout.js";
import { logs } from "./logs.js";
import { hasCondition, headline, load, pageOf } from "./model.js";
import { revisions } from "./revisions.js";
import { may } from "./rights.js";
import { sites } from "./routes.js";
import { services } from "./services.js";
import { summary } from "./summary.js";
import { variables } from "./variables.js";
import { volumes } from "./volumes.js";

const deploys = (app) => [commits(app), revisions(app), sourceSettings(app)];

export function deployment(name, place = "", ...rest) {
  const app = load(name);
  if (app.awaited) {
    return [heading({ title: name }), missing(app.awaited)];
  }

  // A preview is named after its parent, as in `shop.pr-12`.
  const parent = name.includes(".") && name.split(".")[0];
  const tabs = [
    ["", "Summary", summary],
    ["deploys", "Deploys", deploys],
    app.status && ["services", "Services", services],
    app.status && ["logs", "Logs", logs],
    !parent && ["variables", "Variables", variables],
    app.status && ["backups", "Backups", volumes],
  ].filter(Boolean);
  const [shown, , content] = tabs.find(([own]) => own === place) ?? tabs[0];

  return [
    heading({
      title: name,
      parent: parent && [parent, pageOf(parent)],
      mark: badge(headline(app.status, app.verdict)),
      below: sites(app.status?.routes ?? [], 3),
      tools: may("operate") && tools(app),
    }),
    h("nav", { key: "tabs", class: "tabs", "aria-label": name }, tabs.map(([own, label]) =>
      h("a", { key: own, href: pageOf(name, own), "aria-current": own === shown && "page" },
        label))),
    h("div", { key: `tab ${shown}` }, content(app, ...rest)),
  ];
}

function tools(app) {
  const { name, status, verdict, history, source } = app;

  return [
    status && menu("More", [
      button("Restart all", () => actions.restart(name)),
      history?.previous
        && button("Previous release", () => actions.rollback(name, history.previous, "release")),
      hasCondition(verdict, "maintenance")
        ? button("End maintenance", () => actions.endMaintenance(app))
        : status.routes.length > 0
          && button("Begin maintenance", () => actions.beginMaintenance(app)),
    ]),
    name.includes(".rehearsal-") && may("deploy")
      && button("Close", () => actions.closePreview(name)),
    source && may("deploy") && button("Deploy", () => actions.deploy(app), "primary"),
  ];
}
