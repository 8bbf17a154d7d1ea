// The plan of a change: its commit, builds, changes and warnings.

import { h } from "./dom.js";
import { prose, sentence, shortId } from "./format.js";

const VERBS = { added: ["Add", "good"], changed: ["Change", "busy"], removed: ["Remove", "bad"] };

/// Renders a dry run, or a commit that is held.
export function plan({ builds = [], changes = [], warnings = [], notices = [] }) {
  return [
    builds.length + changes.length === 0 ? h("p", null, "No service, route or port changes.")
      : steps([...builds.map((name) => ["Build", "idle", ["image of ", h("b", null, name)]]),
        ...changes.map(describe)]),
    cautions(warnings),
    notices.filter((text) => !warnings.includes(text))
      .map((text) => h("p", { class: "why" }, prose(sentence(text)))),
  ];
}

export function commitPlan(planned) {
  const { commit, id, subject, author } = planned;

  return [
    h("div", null, h("b", null, subject),
      h("div", { class: "why" }, h("code", null, shortId(commit ?? id)), ` by ${author}`)),
    plan(planned),
  ];
}

/// Renders a list of steps, each as `[verb, tone, object]`.
export function steps(rows) {
  return h("ul", { class: "steps" }, rows.map(([verb, tone, object]) =>
    h("li", null, h("span", { class: tone }, verb), h("span", null, object))));
}

export function cautions(texts = []) {
  return texts.map((text) => h("p", { class: "caution" }, prose(sentence(text))));
}

function describe({ action, kind, name, keys = [], replicas }) {
  const parts = keys.map((key) =>
    (key === "replicas" && replicas ? `from ${replicas[0]} to ${replicas[1]} replicas` : key));

  return [...VERBS[action], [
    `${kind} `, h("b", null, name), parts.length > 0 && `: ${parts.join(", ")}`,
  ]];
}
