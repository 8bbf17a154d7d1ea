//! The kinds of hosts that the smoke suite runs on.

use std::fmt;
use std::fs;

use anyhow::{Context, Result};
use serde_json::json;

use crate::bed::{Bed, BedBuilder};
use crate::project::Project;

/// The image store of an engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Store {
    /// The engine's own store, the default up to Docker 28.
    Overlay2,
    /// The containerd store, the default of a new Docker 29 installation.
    Containerd,
}

/// The host's own firewall.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Firewall {
    /// The host has no firewall.
    Open,
    /// Drops incoming traffic except to the ports of JACO and of the application, as ufw does.
    DropsIncoming,
}

/// A combination of engine, image store and firewall.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Kind {
    /// The engine version, or `None` for the installed one.
    pub engine: Option<&'static str>,
    pub store: Store,
    pub firewall: Firewall,
}

/// A host that was set up today: the newest engine with its defaults, and a firewall.
pub const NEWEST: Kind = Kind {
    engine: Some("28"),
    store: Store::Containerd,
    firewall: Firewall::DropsIncoming,
};

/// Returns every tested kind of host.
pub fn kinds() -> impl Iterator<Item = Kind> {
    let engines = [
        (None, Store::Overlay2),
        (Some("26"), Store::Overlay2),
        (Some("26"), Store::Containerd),
        (Some("28"), Store::Overlay2),
        (Some("28"), Store::Containerd),
    ];
    let firewalls = [Firewall::Open, Firewall::DropsIncoming];
    let kinds = engines.into_iter().flat_map(move |(engine, store)| {
        firewalls.map(|firewall| Kind {
            engine,
            store,
            firewall,
        })
    });
    kinds.into_iter()
}

impl Kind {
    /// Returns a short name for folders and test clusters.
    pub(super) fn name(self) -> String {
        let store = match self.store {
            Store::Overlay2 => "o",
            Store::Containerd => "c",
        };
        let firewall = match self.firewall {
            Firewall::Open => "",
            Firewall::DropsIncoming => "f",
        };
        format!("{}{store}{firewall}", self.engine.unwrap_or_default())
    }

    /// Builds a test cluster with two hosts of this kind.
    pub(super) fn bed(self, builder: BedBuilder, project: &Project) -> Result<Bed> {
        let is_containerd = self.store == Store::Containerd;
        let settings = json!({"features": {"containerd-snapshotter": is_containerd}});
        let file = project.dir().join("daemon.json");
        fs::write(&file, settings.to_string())?;
        let mut builder = builder.hosts(2);
        if let Some(engine) = self.engine {
            let flag = format!("--config-file={}", file.display());
            builder = builder.engine(engine).engine_flag(&flag);
        }
        builder
            .build()
            .with_context(|| format!("failed to start hosts: {self}"))
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let store = match self.store {
            Store::Overlay2 => "overlay2",
            Store::Containerd => "containerd",
        };
        let firewall = match self.firewall {
            Firewall::Open => "none",
            Firewall::DropsIncoming => "drops incoming",
        };
        let engine = self.engine.unwrap_or("installed");
        write!(f, "{engine} | {store} | {firewall}")
    }
}
