//! The file that describes a test cluster to other processes.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use super::layout::Layout;

/// The contents of `state.json` in the cluster's directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    #[serde(flatten)]
    pub layout: Layout,
    /// Extra arguments of every engine.
    pub engine_flags: Vec<String>,
    /// The folder of the engine's binaries, or `None` for the installed engine.
    #[serde(default)]
    pub engine: Option<PathBuf>,
    /// Environment variables of every daemon.
    #[serde(default)]
    pub environment: Vec<(String, String)>,
    /// The folder of `jaco` and `jacod`, or `None` to search `$JACO_BIN_DIR` and cargo's output.
    pub binaries: Option<PathBuf>,
    /// True if the cluster should outlive the process that created it.
    pub kept: bool,
}

impl State {
    /// Reads the state of the test cluster `name`.
    pub fn load(name: &str) -> Result<Self> {
        let path = Layout::directory_of(name).join("state.json");
        let text = fs::read(&path).with_context(|| format!("no test cluster named {name:?}"))?;
        serde_json::from_slice(&text).with_context(|| format!("{} is damaged", path.display()))
    }

    /// Writes the state. The cluster's directory must exist.
    pub fn save(&self) -> Result<()> {
        let path = self.layout.state_file();
        let staged = path.with_extension("new");
        fs::write(&staged, serde_json::to_vec_pretty(self)?)?;
        fs::rename(&staged, &path)?;
        Ok(())
    }
}
