// The caller's permissions. Buttons are hidden for actions that the cluster would reject.

import { want } from "./data.js";

const ROLES = ["read", "operate", "deploy", "admin"];

export function own() {
  return want("rights", 30).data;
}

/// Returns true if the caller has at least `role`. The page shows only the caller's deployments.
export function may(role) {
  const rights = own();
  return Boolean(rights) && ROLES.indexOf(rights.role) >= ROLES.indexOf(role);
}

/// Describes the caller's restrictions. Returns nothing for an unrestricted admin.
export function limits() {
  const rights = own();
  if (!rights) {
    return null;
  }
  const which = rights.deployments?.join(", ");
  if (rights.role === "read") {
    return `You have read-only access to ${which ?? "everything"}.`;
  }
  if (rights.role === "operate") {
    return `You can restart, scale and roll back ${which ?? "all deployments"}.`;
  }
  if (rights.role === "deploy") {
    return `You can view and change ${which ?? "all deployments"}, but not the nodes.`;
  }
  return which && `You can view and change ${which}.`;
}
