// The volumes of a deployment with their backups. Those without a backup come first.

import * as actions from "./actions.js";
import { want } from "./data.js";
import { button, h } from "./dom.js";
import { ago, bytes, clock, count, prose, sentence, soon, state } from "./format.js";
import { card, entry, facts, list, missing, panel, section } from "./layout.js";
import { may } from "./rights.js";
import { session } from "./session.js";

/// Number of a volume's backups shown before the rest are folded.
const SHOWN = 5;
const TESTS = { passed: "tested", failed: "damaged" };

const paragraph = (text) => h("p", null, prose(sentence(text)));

export function volumes({ name }) {
  const copies = want(`copies/${name}`, 2);
  const onNodes = want("volumes", 30).data?.volumes ?? [];
  if (!copies.data) {
    return missing(copies);
  }

  const rows = merged(copies.data.volumes, onNodes.filter((row) => row.deployment === name));
  // Listing the store starts a container, so it is repeated mainly when a volume has news.
  const news = rows.flatMap((row) => [
    row.backup?.at, row.tested_at, row.arrival?.at, ...Object.keys(row.errors ?? {}),
  ]).filter(Boolean);
  const stored = may("deploy") && rows.some((row) => row.backup || row.next_backup_at)
    && want(`snapshots/${name}?${news}`, 60);

  return [
    copies.data.notices?.length > 0
      && panel("busy", "Notices", null, copies.data.notices.map(paragraph)),
    section("Volumes", null, rows.length === 0
      ? h("p", { class: "empty" }, "This deployment has no volumes.")
      : rows.map((row) => volumeCard(row, stored))),
  ];
}

function volumeCard(row, stored) {
  const { volume, backup, arrival, next_backup_at: next } = row;

  return card({
    title: volume,
    mark: progress(row),
    detail: [
      !next && paragraph("The key `backup` in jaco.yaml schedules backups of named volumes."),
      arrival?.kind === "restore" && h("p", null, "Restored ", ago(arrival.at),
        arrival.data_at && `, to the data of ${clock(arrival.data_at)}`),
      h("div", { class: "bad" }, problems(row).map(paragraph)),
    ],
    tools: next && may("deploy") && button("Back up now", () => actions.backUp(row), null, volume),
  },
  facts([
    ["Node", [...row.nodes].join(", ") || "–"],
    backup && ["Size", bytes(backup.bytes)],
    backup && ["Last backup", ago(backup.at)],
    row.tested_at && ["Last tested backup", ago(row.tested_at)],
    next && ["Next backup", soon(next)],
    row.wal?.since && ["Restores any time",
      `from ${clock(row.wal.since)} to ${row.wal.until ? clock(row.wal.until) : "now"}`],
    row.standby_node && [`Standby copy on ${row.standby_node}`, ago(row.standby_at)],
    row.sync && [`Standby on ${row.sync.node ?? "no node"}`, standbyState(row.sync)],
  ]),
  stored && (backup || next)
    && (stored.data && !stored.error ? backups(row, stored.data) : missing(stored)));
}

function standbyState({ is_synchronous, is_taking_over, lag_bytes, obstacle }) {
  if (is_synchronous) {
    return is_taking_over ? "taking over" : "synchronous";
  }
  return lag_bytes ? `${bytes(lag_bytes)} behind` : obstacle ?? "stopped";
}

function backups(row, { volumes: stored, tests, foreign }) {
  const own = stored[row.engine_name] ?? [];

  const entries = own.toReversed().map((snapshot) => entry({
    key: snapshot.id,
    title: new Date(snapshot.at).toLocaleString("sv"),
    detail: [
      ago(snapshot.at), ` · ${bytes(snapshot.bytes)}`,
      snapshot.is_replaced && " · saved before a restore",
      foreign.includes(snapshot.id) && " · from another cluster",
    ],
    aside: [
      state(TESTS[tests[snapshot.id]] ?? "untested"),
      session()?.shared === false
        && button("Open", () => actions.openBackup(row, snapshot), null, clock(snapshot.at)),
      button("Restore", () => actions.restore(row, snapshot), null, clock(snapshot.at)),
    ],
  }));
  return [
    list(`Backups of ${row.volume}`, entries.slice(0, SHOWN), "No backups yet."),
    entries.length > SHOWN && h("details", null,
      h("summary", null, count(entries.length - SHOWN, "older backup")),
      list(`Older backups of ${row.volume}`, entries.slice(SHOWN))),
  ];
}

/// Adds the volumes that only the nodes list, such as those without a name.
function merged(copies, onNodes) {
  const rows = new Map(copies.map((row) =>
    [row.volume, { ...row, nodes: new Set([row.node].filter(Boolean)) }]));

  for (const { volume, node, used_by: users, engine_name } of onNodes) {
    if (!rows.has(volume)) {
      rows.set(volume, { volume, nodes: new Set() });
    }
    rows.get(volume).engine_name ??= engine_name;
    // An unused copy of a volume with a node is its standby copy, or an old one.
    if (users.length > 0 || !rows.get(volume).node) {
      rows.get(volume).nodes.add(node);
    }
  }

  const isProtected = (row) => Boolean(row.backup && row.next_backup_at);
  return [...rows.values()].sort((one, other) => isProtected(one) - isProtected(other));
}

function progress({ transfer, backup, is_requested: isRequested, next_backup_at: next }) {
  if (transfer) {
    return state(`${transfer.kind} to ${transfer.to}`);
  }
  if (isRequested) {
    return state("backing_up");
  }
  return !next && state(backup ? "not_scheduled" : "no_backup");
}

function problems({ transfer, abandoned, wal, errors = {}, set_aside_on: aside = [] }) {
  return [
    abandoned && `the last restore or move was abandoned: ${abandoned}`,
    transfer?.error, wal?.error, wal?.test_error, ...Object.values(errors),
    ...aside.map((node) => `${node} keeps other data aside`),
  ].filter(Boolean);
}
