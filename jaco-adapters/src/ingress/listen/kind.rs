//! The kinds of listener that the ingress opens.

/// The traffic that a listener serves. A published port with `is_local` listens only on loopback.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ListenerKind {
    Http,
    Https,
    Tcp { port: u16, is_local: bool },
    Udp { port: u16, is_local: bool },
}

impl ListenerKind {
    /// Returns the name under which the service manager stores the sockets. Returns `None` for UDP,
    /// where datagrams would not stay queued for long.
    pub(crate) fn stored_as(self) -> Option<String> {
        match self {
            Self::Http => Some("http".to_owned()),
            Self::Https => Some("https".to_owned()),
            Self::Tcp { port, is_local } => {
                let kind = if is_local { "local-tcp" } else { "tcp" };
                Some(format!("{kind}-{port}"))
            }
            Self::Udp { .. } => None,
        }
    }
}
