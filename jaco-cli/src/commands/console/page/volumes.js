// The volumes of a deployment. Those without a backup come first.

import { want } from "./data.js";
import { h } from "./dom.js";
import { ago, bytes, prose, state } from "./format.js";
import { section, table } from "./table.js";

const note = (text) => h("div", { class: "why" }, prose(text));

export function volumes(deployment) {
  const copies = want(`copies/${deployment}`, 5).data;
  const onNodes = want("volumes", 30).data?.volumes ?? [];
  if (!copies) {
    return null;
  }

  const rows = merged(copies.volumes, onNodes.filter((row) => row.deployment === deployment));
  const notices = copies.notices ?? [];
  return rows.length + notices.length > 0 && section("Volumes", null, table("Volumes", [
    ["Name", (row) => row.volume, "name"],
    ["Backup", backup],
    ["Node", (row) => [[...row.nodes].join(", ") || "–", problems(row).map(note)], "wide"],
    ["Size", (row) => bytes(row.backup?.bytes), "number"],
    ["Tested", (row) => ago(row.tested_at), "number"],
    ["Standby node", (row) => row.standby_node ?? "–"],
    ["Standby copy", (row) => ago(row.standby_at), "number"],
  ], rows, (row) => row.volume, "No volumes."), notices.map(note));
}

/// Adds the volumes that only the nodes list, such as those without a name.
function merged(copies, onNodes) {
  const rows = new Map(copies.map((row) =>
    [row.volume, { ...row, nodes: new Set([row.node].filter(Boolean)) }]));

  for (const { volume, node, used_by: users } of onNodes) {
    if (!rows.has(volume)) {
      rows.set(volume, { volume, nodes: new Set() });
    }
    // An unused copy of a volume with a node is its standby copy, or an old one.
    if (users.length > 0 || !rows.get(volume).node) {
      rows.get(volume).nodes.add(node);
    }
  }

  const isProtected = (row) => Boolean(row.backup && row.next_backup_at);
  return [...rows.values()].sort((one, other) => isProtected(one) - isProtected(other));
}

function backup({ backup: newest, next_backup_at: next }) {
  if (next) {
    return newest ? ago(newest.at) : state("none_yet");
  }
  return newest ? [state("not_scheduled"), h("div", null, ago(newest.at))] : state("no_backup");
}

function problems({ transfer, errors = {}, set_aside_on: aside = [] }) {
  return [
    transfer && `${transfer.kind} to ${transfer.to}`, transfer?.error, ...Object.values(errors),
    ...aside.map((node) => `${node} keeps other data aside`),
  ].filter(Boolean);
}
