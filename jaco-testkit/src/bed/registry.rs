//! The image registry of a test cluster: a real registry in the switch's namespace.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::http::{self, Request};
use super::images;
use super::layout::Layout;
use super::namespace::{Namespace, stderr_of};
use super::poll::poll_until;
use super::process::Process;

/// The media types of the manifests that the two image stores push. Either can fill the cache.
const MANIFESTS: &str = "application/vnd.docker.distribution.manifest.v2+json, \
                         application/vnd.oci.image.manifest.v1+json";

/// The user name and password of the private registry.
pub const USER: (&str, &str) = ("ci", "correct horse");

/// The bcrypt hash of that password.
const PASSWORD_HASH: &str = "$2a$05$aqgNFOt07./SHOtyO7Ng8.7Oq991r4OiBbRd0LonFTnl3NC4uIHV2";

/// A registry with its own storage, so that pushes do not leak between test clusters.
#[derive(Debug)]
pub struct Registry {
    directory: PathBuf,
    certificate: PathBuf,
    address: String,
    namespace: Namespace,
    process: Process,
}

impl Registry {
    /// Describes the registry of a test cluster, without starting it.
    pub fn new(layout: &Layout) -> Self {
        let directory = layout.directory();
        Self {
            certificate: layout.registry_certificate(),
            address: layout.registry(),
            namespace: Namespace::named(layout.switch_namespace()),
            process: Process::new(&layout.name, "registry", &directory),
            directory,
        }
    }

    /// Returns `<address>:<port>`, as in an image reference.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns the storage folder.
    pub fn storage(&self) -> PathBuf {
        self.directory.join("registry")
    }

    /// Copies the cached images into the registry. Returns false if there is no cache yet.
    pub fn fill_from_cache(&self) -> Result<bool> {
        let cached = images::cache()?.join("registry");
        if !cached.exists() {
            return Ok(false);
        }
        images::copy_tree(&cached, &self.storage())?;
        Ok(true)
    }

    /// Starts the registry and waits until it responds.
    pub fn start(&self) -> Result<()> {
        self.start_with(&json!({}), &json!({}))
    }

    /// Restarts the registry with TLS and a login for [`USER`]. Engines trust it after their next
    /// start.
    pub fn restart_private(&self) -> Result<()> {
        self.stop()?;
        let key = self.directory.join("registry.key");
        let users = self.directory.join("registry.users");
        let host = self.address.split(':').next().unwrap_or_default();
        let name = format!("subjectAltName=IP:{host}");
        let mut openssl = Command::new("openssl");
        openssl.args(["req", "-x509", "-newkey", "rsa:2048", "-nodes"]);
        openssl.args(["-subj", "/CN=registry", "-addext", &name]);
        openssl.arg("-keyout").arg(&key);
        openssl.arg("-out").arg(&self.certificate);
        let made = self.namespace.output(&mut openssl)?;
        ensure!(made.status.success(), "openssl: {}", stderr_of(&made));
        fs::write(&users, format!("{}:{PASSWORD_HASH}\n", USER.0))?;
        self.start_with(
            &json!({ "certificate": self.certificate, "key": key }),
            &json!({ "htpasswd": { "realm": "bed", "path": users } }),
        )
    }

    fn start_with(&self, tls: &Value, auth: &Value) -> Result<()> {
        fs::create_dir_all(self.storage())?;
        let config = self.directory.join("registry.json");
        let text = config_text(&self.storage(), &self.address, tls, auth);
        fs::write(&config, text)?;
        let mut command = Command::new("docker-registry");
        command
            .arg("serve")
            .arg(&config)
            .env("OTEL_TRACES_EXPORTER", "none");
        self.process.start(&self.namespace, command)?;
        poll_until(Duration::from_secs(30), "the registry answers", || {
            self.answers()
        })
        .with_context(|| self.process.log_tail(15))
    }

    /// Points the tag of `image` (`web:1`) at the image of another tag (`2`), as a push would.
    pub fn move_tag(&self, image: &str, to: &str) -> Result<()> {
        let (repository, tag) = image.split_once(':').context("an image without a tag")?;
        let path = |tag: &str| format!("/v2/{repository}/manifests/{tag}");
        let get = Request::get(&self.address, &path(to)).header("Accept", MANIFESTS);
        let found = self.namespace.enter(|| http::send(&self.address, &get))??;
        ensure!(found.status == 200, "the registry: {}", found.text());
        let media_type = found.header("content-type").unwrap_or_default().to_owned();

        let put = Request {
            method: "PUT".to_owned(),
            path: path(tag),
            body: found.body,
            ..Request::get(&self.address, "")
        };
        let put = put.header("Content-Type", &media_type);
        let answer = self.namespace.enter(|| http::send(&self.address, &put))??;
        ensure!(answer.status == 201, "the registry: {}", answer.text());
        Ok(())
    }

    /// Stops the registry, so that pulls fail.
    pub fn stop(&self) -> Result<()> {
        self.process.kill()
    }

    /// Returns true if `/v2/` responds, even with a demand for TLS.
    pub fn answers(&self) -> bool {
        let request = Request::get(&self.address, "/v2/");
        let answer = self.namespace.enter(|| http::send(&self.address, &request));
        matches!(answer, Ok(Ok(response)) if [200, 400].contains(&response.status))
    }

    /// Reaps the exited process when the test cluster is removed.
    pub(super) fn reap(&self) {
        self.process.reap();
    }
}

/// Renders the configuration as JSON, which is valid YAML.
fn config_text(storage: &Path, address: &str, tls: &Value, auth: &Value) -> String {
    let config = json!({
        "version": "0.1",
        "log": { "level": "warn" },
        "storage": {
            "filesystem": { "rootdirectory": storage },
            "delete": { "enabled": true },
        },
        "http": { "addr": address, "tls": tls },
        "auth": auth,
    });
    config.to_string()
}
