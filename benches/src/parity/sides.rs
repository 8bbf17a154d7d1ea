//! Runs one topic with docker-compose on one host and with JACO on another.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use jaco_core::manifest::KeyClass;
use jaco_core::manifest::output::ValidateOutput;
use jaco_testkit::bed::Host;
use serde_json::Value;

use super::{Facts, Services, facts};

/// The profile that both tools enable.
const PROFILE: &str = "parity";

/// A temporary copy of the folder of one compose file.
#[derive(Debug)]
pub struct Topic {
    name: String,
    folder: PathBuf,
    _parent: tempfile::TempDir,
}

/// Returns the folders in this package's `parity/`, sorted by name.
///
/// # Errors
///
/// Fails if the folder cannot be read.
pub fn topics() -> Result<Vec<PathBuf>> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("parity");
    let entries = fs::read_dir(&root).with_context(|| format!("read {}", root.display()))?;
    let mut folders = entries
        .map(|entry| Ok(entry?.path()))
        .collect::<Result<Vec<_>>>()?;
    folders.retain(|path| path.is_dir());
    folders.sort();
    Ok(folders)
}

impl Topic {
    /// Copies a topic and sets its variables: `IMAGE`, and `WORK`, a folder to mount.
    ///
    /// # Errors
    ///
    /// Fails if the files cannot be written.
    pub fn new(source: &Path, image: &str, work: &Path) -> Result<Self> {
        let topic = Self::copied(source)?;
        let variables = format!("IMAGE={image}\nWORK={}\n", work.display());
        fs::write(topic.folder().join(".env"), variables)?;
        Ok(topic)
    }

    /// Copies a folder without changing it.
    pub(super) fn copied(source: &Path) -> Result<Self> {
        let name = source.file_name().context("a topic has a name")?;
        let parent = tempfile::tempdir()?;
        let folder = parent.path().join(name);
        fs::create_dir(&folder)?;
        copy(source, &folder)?;
        Ok(Self {
            name: name.to_string_lossy().into_owned(),
            folder,
            _parent: parent,
        })
    }

    pub(super) fn folder(&self) -> &Path {
        &self.folder
    }

    /// Returns the name of the folder.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the honoured keys that the file uses, such as `image` and `deploy.mode`. Top-level
    /// keys end with a colon.
    ///
    /// # Errors
    ///
    /// Fails if `jaco validate` reports an error.
    pub fn keys(&self, host: &Host) -> Result<BTreeSet<String>> {
        let answer = host.jaco_json(&[
            "validate",
            "--jaco",
            &self.jaco_yaml(),
            "--profile",
            PROFILE,
        ])?;
        let output: ValidateOutput = serde_json::from_value(answer)?;
        let honoured = output
            .keys
            .iter()
            .filter(|used| used.class == KeyClass::Honoured);
        Ok(honoured.map(|used| short(&used.path)).collect())
    }

    /// Starts the services with docker-compose and inspects them.
    ///
    /// # Errors
    ///
    /// Returns the error of docker-compose or the engine.
    pub fn theirs(&self, host: &Host) -> Result<Services> {
        self.compose(host, &["up", "--detach", "--quiet-pull"])?;
        let seen = seen(host, "com.docker.compose.service");
        self.compose(host, &["down", "--volumes", "--timeout", "1"])?;
        seen
    }

    /// Starts the services with JACO and inspects them.
    ///
    /// # Errors
    ///
    /// Returns the error of `jaco` or the engine.
    pub fn ours(&self, host: &Host) -> Result<Services> {
        host.jaco_text(&["apply", &self.jaco_yaml(), "--wait", "--profile", PROFILE])?;
        let seen = seen(host, "jaco.service");
        host.jaco_text(&["delete", &self.project()])?;
        seen
    }

    fn project(&self) -> String {
        format!("parity-{}", self.name)
    }

    pub(super) fn jaco_yaml(&self) -> String {
        self.folder.join("jaco.yaml").display().to_string()
    }

    /// Runs docker-compose in the folder and returns its output.
    pub(super) fn compose(&self, host: &Host, words: &[&str]) -> Result<String> {
        let mut command = Command::new("docker-compose");
        command
            .current_dir(&self.folder)
            .args(["--ansi", "never", "--project-name", &self.project()])
            .args(["--profile", PROFILE])
            .args(words);
        let output = host.run(&mut command)?;
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        ensure!(
            output.status.success(),
            "docker-compose {words:?} of {}: {printed}{}",
            self.name,
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(printed)
    }
}

/// Inspects every container that has the label, and returns each with the label's value.
pub(super) fn inspected(host: &Host, label: &str) -> Result<Vec<(String, Value)>> {
    let filter = format!("label={label}");
    let ids = host.docker_text(&["ps", "--all", "--quiet", "--filter", &filter])?;
    let inspect = |id: &str| {
        let text = host.docker_text(&["inspect", id])?;
        let inspected = serde_json::from_str::<Value>(&text)?[0].take();
        let service = inspected["Config"]["Labels"][label].as_str();
        Ok((service.unwrap_or_default().to_owned(), inspected))
    };
    ids.lines().map(inspect).collect()
}

/// Returns the settings of every running container that has the label, by the label's value.
fn seen(host: &Host, label: &str) -> Result<Services> {
    let mut services = Services::new();
    for (service, inspected) in inspected(host, label)? {
        let state = &inspected["State"];
        ensure!(
            state["Running"] == true,
            "{service} is not running: {state}"
        );
        let mut facts = facts(&inspected);
        let id = inspected["Id"].as_str().unwrap_or_default();
        look_inside(host, id, &mut facts)?;
        ensure!(
            services.insert(service.clone(), facts).is_none(),
            "{service} has two containers"
        );
    }
    Ok(services)
}

/// Adds what `docker inspect` does not show: tmpfs options, and files with owner and mode.
fn look_inside(host: &Host, id: &str, facts: &mut Facts) -> Result<()> {
    const MEMORY: &str = "grep -E '^tmpfs /(memory|scratch|plain|one) ' /proc/mounts || true";
    const FILES: &str = "for d in /run/secrets /motd /tree; do [ -e $d ] && find $d -type f \
                         -exec stat -c '%n %a %u %g' {} ';' -exec cat {} ';'; done; true";
    let memory = host.docker_text(&["exec", "--user", "0", id, "sh", "-c", MEMORY])?;
    for line in memory.lines() {
        let mut words = line.split(' ').skip(1);
        let target = words.next().unwrap_or_default();
        let mut options: Vec<&str> = words.nth(1).unwrap_or_default().split(',').collect();
        options.sort_unstable();
        facts.insert(format!("Inside.{target}"), options.join(","));
    }
    let files = host.docker_text(&["exec", "--user", "0", id, "sh", "-c", FILES])?;
    for &[head, content] in files.lines().collect::<Vec<_>>().as_chunks().0 {
        let (path, owner) = head.split_once(' ').unwrap_or((head, ""));
        facts.insert(format!("Inside.{path}.mode"), owner.to_owned());
        facts.insert(format!("Inside.{path}.content"), content.to_owned());
    }
    Ok(())
}

/// Shortens `services.web.deploy.mode` to `deploy.mode`; top-level keys get a colon.
fn short(path: &str) -> String {
    let parts: Vec<&str> = path.split('.').collect();
    match parts[..] {
        ["services", _, ref key @ ..] => key.join("."),
        _ => format!("{path}:"),
    }
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            fs::create_dir(&target)?;
            copy(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), &target)?;
        }
    }
    Ok(())
}
