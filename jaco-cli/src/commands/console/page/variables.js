// The variables that the cluster stores for a deployment. Their values never reach the page.

import * as actions from "./actions.js";
import { want } from "./data.js";
import { button, h } from "./dom.js";
import { state } from "./format.js";
import { entry, list, missing, panel, section } from "./layout.js";
import { may } from "./rights.js";

export function variables(app) {
  const answer = want(`variables/${app.name}`, 5);
  if (!answer.data) {
    return missing(answer);
  }

  const rows = answer.data.variables.map(({ name, value }) => entry({
    key: name,
    title: h("code", null, name),
    detail: value === "" ? "Empty" : "Hidden",
    aside: [
      answer.data.pending?.includes(name) && state("pending"),
      may("deploy") && [
        button("Change", () => actions.setVariable(app.name, name), null, name),
        button("Remove", () => actions.removeVariable(app.name, name), null, name),
      ],
    ],
  }));
  return [
    pendingVariables(app),
    app.commits[0]?.state === "failed" && may("deploy")
      && panel("info", "The newest commit failed", null,
        h("p", null, "If a variable is the cause, correct it here, and then deploy again.")),
    section("Variables",
      may("deploy") && button("Add variable", () => actions.setVariable(app.name)),
      list("Variables", rows, "The cluster stores no variables for this deployment.")),
  ];
}

export function pendingVariables({ name }) {
  const stored = want(`variables/${name}`, 5).data;

  return stored?.pending && panel("info", "Variables have changed",
    may("deploy") && button("Apply", () => actions.applyVariables(stored)),
    h("p", null, `Not applied to the running release yet: ${stored.pending.join(", ")}`));
}
