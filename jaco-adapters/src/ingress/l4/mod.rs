//! Proxies published ports: TCP connections and UDP flows. See `docs/concepts/ingress.md`.

pub(super) mod tcp;
pub(super) mod udp;
