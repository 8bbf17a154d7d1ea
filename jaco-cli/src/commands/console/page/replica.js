// The page of a replica, with its state and the reasons for its placement.

import { want } from "./data.js";
import { h } from "./dom.js";
import { ago, badge, prose, words } from "./format.js";
import { facts, heading, linkButton, missing, section, table } from "./layout.js";
import { pageOf } from "./model.js";
import { may } from "./rights.js";
import { session } from "./session.js";

export function replica(id) {
  const detail = want(`replica/${id}`, 2);
  if (!detail.data || detail.error?.code === "replica_not_found") {
    return missing(detail);
  }
  const row = detail.data;
  const details = [
    ["Service", row.service],
    ["Node", h("a", { href: `#/node/${row.host}` }, row.host)],
    ["Image", h("code", null, row.image)],
    ["Revision", row.revision],
    ["Address", row.address ?? "–"],
    ["Started", ago(row.started_at)],
    ["Restarts", row.restart_count],
  ];
  return [
    heading({
      title: id, parent: [row.deployment, pageOf(row.deployment, "services")],
      mark: badge(row.state), below: row.message && h("p", null, prose(row.message)),
      tools: [
        linkButton("Logs", pageOf(row.deployment, "logs", row.service)),
        session()?.shared === false && may("deploy") && linkButton("Terminal", `#/terminal/${id}`),
      ],
    }),
    facts(details),
    row.depends_on.length > 0 && section("Dependencies", null, table("Dependencies", [
      ["Service", (gate) => gate.service, "name"],
      ["Condition", (gate) => words(gate.condition)],
      ["State", (gate) => words(gate.state)],
      ["Met", (gate) => (gate.satisfied ? "yes" : "no")],
    ], row.depends_on, (gate) => gate.service, "")),
    section("Placement", null, table("Placement", [
      ["Node", (place) => [
        place.node, place.chosen && h("span", { class: "tag" }, "chosen"),
      ], "name"],
      ["Reason", (place) => prose(place.reason), "wide"],
    ], row.placement, (place) => place.node, "No nodes were considered.")),
  ];
}
