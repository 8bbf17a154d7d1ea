//! The certificate authority of a test cluster: Pebble, with a DNS server whose records tests can
//! set.
//!
//! Both run in the switch's namespace. Pebble resolves the names that it validates with that DNS
//! server, and then connects to ports 80 and 443 of the hosts. Daemons can also use the server in
//! `dns.forwarders`.

use std::fs;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddrV4};
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::http::{self, Request};
use super::layout::Layout;
use super::namespace::{Namespace, stderr_of};
use super::poll::{poll_ok, poll_until};
use super::process::Process;

const START_TIMEOUT: Duration = Duration::from_secs(20);
const ACME_PORT: u16 = 14000;
const ACME_CONTROL_PORT: u16 = 15000;
/// The ports of the staging server.
const STAGING_PORT: u16 = 14001;
const STAGING_CONTROL_PORT: u16 = 15001;
/// The default port of `dns.forwarders`.
const DNS_PORT: u16 = 53;
const DNS_CONTROL_PORT: u16 = 8055;

/// Pebble and its DNS server. Neither runs until [`Acme::start`].
#[derive(Debug)]
pub struct Acme {
    directory: PathBuf,
    address: Ipv4Addr,
    namespace: Namespace,
    pebble: Process,
    staging: Process,
    dns: Process,
}

impl Acme {
    pub(super) fn new(layout: &Layout) -> Self {
        let directory = layout.directory().join("acme");
        Self {
            address: layout.switch_address(),
            namespace: Namespace::named(layout.switch_namespace()),
            pebble: Process::new(&layout.name, "pebble", &directory),
            staging: Process::new(&layout.name, "pebble-staging", &directory),
            dns: Process::new(&layout.name, "dns", &directory),
            directory,
        }
    }

    /// Starts Pebble and the DNS server. `settings` are Pebble's environment variables, such as
    /// `PEBBLE_WFE_NONCEREJECT` (the percentage of valid nonces to reject, 5 by default).
    ///
    /// Every start creates a new issuer and discards all accounts and orders.
    pub fn start(&self, settings: &[(&str, &str)]) -> Result<()> {
        self.start_one(&self.pebble, [ACME_PORT, ACME_CONTROL_PORT], settings)
    }

    /// Starts a second Pebble for staging, with its own issuer, accounts and orders.
    pub fn start_staging(&self, settings: &[(&str, &str)]) -> Result<()> {
        let ports = [STAGING_PORT, STAGING_CONTROL_PORT];
        self.start_one(&self.staging, ports, settings)
    }

    fn start_one(
        &self,
        pebble: &Process,
        ports: [u16; 2],
        settings: &[(&str, &str)],
    ) -> Result<()> {
        fs::create_dir_all(&self.directory)?;
        if !self.root_file().exists() {
            self.make_certificates()?;
        }
        if self.dns.pid().is_none() {
            self.start_dns()?;
        }
        let config = self.directory.join(format!("pebble-{}.json", ports[0]));
        fs::write(&config, serde_json::to_vec_pretty(&self.config(ports))?)?;
        let mut command = Command::new("pebble");
        command
            .arg("-config")
            .arg(&config)
            .args(["-dnsserver", &self.dns_address()])
            .env("PEBBLE_VA_NOSLEEP", "1")
            .envs(settings.iter().copied());
        pebble.start(&self.namespace, command)?;
        poll_ok(START_TIMEOUT, "Pebble answers", || {
            self.fetch(ports[0], "/dir")
        })
        .with_context(|| pebble.log_tail(15))?;
        Ok(())
    }

    /// Stops Pebble, so that orders fail. The DNS server keeps running.
    pub fn stop(&self) -> Result<()> {
        self.pebble.kill()
    }

    /// Returns the ACME addresses of production and staging.
    pub fn sockets(&self) -> [SocketAddrV4; 2] {
        [ACME_PORT, STAGING_PORT].map(|port| SocketAddrV4::new(self.address, port))
    }

    /// Returns the namespace in which the servers run.
    pub fn namespace(&self) -> &Namespace {
        &self.namespace
    }

    /// Returns the value for `acme_ca`.
    pub fn directory_url(&self) -> String {
        format!("https://{}:{ACME_PORT}/dir", self.address)
    }

    /// Returns the value for `acme_ca_root`: the CA of the directory's own TLS certificate.
    pub fn root_file(&self) -> PathBuf {
        self.directory.join("ca.pem")
    }

    /// Returns the root of the issued certificates, as PEM.
    pub fn issuer_root(&self) -> Result<String> {
        self.fetch(ACME_CONTROL_PORT, "/roots/0")
    }

    /// Returns the value for `dns.forwarders`.
    pub fn resolver(&self) -> String {
        self.address.to_string()
    }

    /// Returns the address and port of the DNS server.
    pub fn dns_address(&self) -> String {
        format!("{}:{DNS_PORT}", self.address)
    }

    /// Points `domain` at another address in one step, by replacing a CNAME record.
    pub fn move_domain(&self, domain: &str, address: Ipv4Addr) -> Result<()> {
        // A new name each time, because `/add-a` appends to the records that a name has.
        static MOVES: AtomicUsize = AtomicUsize::new(0);
        let target = format!("move-{}.test.", MOVES.fetch_add(1, Ordering::Relaxed));
        self.post_to_dns("/add-a", &json!({ "host": target, "addresses": [address] }))?;

        let alias = json!({ "host": format!("{domain}."), "target": target });
        self.post_to_dns("/set-cname", &alias)
    }

    /// Sets the A records of `domain`. Names without records resolve to no address.
    ///
    /// The server cannot replace A records, so the name briefly has none. Use [`Self::move_domain`]
    /// while a daemon may look it up.
    pub fn set_addresses(&self, domain: &str, addresses: &[Ipv4Addr]) -> Result<()> {
        let name = format!("{domain}.");
        self.post_to_dns("/clear-a", &json!({ "host": name }))?;
        self.post_to_dns("/add-a", &json!({ "host": name, "addresses": addresses }))
    }

    /// Adds an AAAA record for `domain`.
    pub fn add_ipv6_address(&self, domain: &str, address: Ipv6Addr) -> Result<()> {
        let record = json!({ "host": format!("{domain}."), "addresses": [address] });
        self.post_to_dns("/add-aaaa", &record)
    }

    /// Starts Knot DNS in place of Pebble's DNS server; call it before [`Self::start`]. Knot
    /// accepts updates of these empty zones that are signed with the key `jaco`, whose HMAC-SHA256
    /// secret is given in base64. Returns the path of its configuration, for `knotc`.
    pub fn start_name_server(&self, zones: &[&str], secret: &str) -> Result<PathBuf> {
        fs::create_dir_all(&self.directory)?;
        let (directory, address) = (self.directory.display(), self.address);
        let mut config = format!(
            "server:\n  rundir: {directory}\n  listen: {address}@{DNS_PORT}\n\
             log:\n  - target: stderr\n    any: info\n\
             database:\n  storage: {directory}\n\
             key:\n  - id: jaco\n    algorithm: hmac-sha256\n    secret: {secret}\n\
             acl:\n  - id: jaco\n    key: jaco\n    action: update\n\
             template:\n  - id: default\n    storage: {directory}\n    acl: jaco\n\
             zone:\n"
        );
        for zone in zones {
            config += &format!("  - domain: {zone}\n");
            let records = format!("@ 60 SOA ns ops 1 60 60 60 60\n@ 60 NS ns\nns 60 A {address}\n");
            fs::write(self.directory.join(format!("{zone}.zone")), records)?;
        }
        let file = self.directory.join("knot.conf");
        fs::write(&file, config)?;
        let mut command = Command::new("knotd");
        command.arg("--config").arg(&file);
        self.dns.start(&self.namespace, command)?;
        let is_started = || self.dns.log_tail(50).contains("server started");
        poll_until(START_TIMEOUT, "Knot starts", is_started)
            .with_context(|| self.dns.log_tail(15))?;
        Ok(file)
    }

    fn start_dns(&self) -> Result<()> {
        let mut command = Command::new("pebble-challtestsrv");
        command
            .args(["-dns01", &self.dns_address()])
            .args([
                "-management",
                &format!("{}:{DNS_CONTROL_PORT}", self.address),
            ])
            .args(["-http01", "", "-https01", "", "-tlsalpn01", ""])
            .args(["-defaultIPv4", "", "-defaultIPv6", ""]);
        self.dns.start(&self.namespace, command)?;
        poll_ok(START_TIMEOUT, "the DNS server answers", || {
            self.post_to_dns("/clear-a", &json!({ "host": "start.test." }))
        })
        .with_context(|| self.dns.log_tail(15))
    }

    fn config(&self, [port, control]: [u16; 2]) -> Value {
        json!({ "pebble": {
            "listenAddress": format!("{}:{port}", self.address),
            "managementListenAddress": format!("{}:{control}", self.address),
            "certificate": self.directory.join("cert.pem"),
            "privateKey": self.directory.join("key.pem"),
            "httpPort": 80,
            "tlsPort": 443,
            "ocspResponderURL": "",
            "externalAccountBindingRequired": false,
        }})
    }

    fn post_to_dns(&self, path: &str, message: &Value) -> Result<()> {
        let address = format!("{}:{DNS_CONTROL_PORT}", self.address);
        let mut request = Request::get(&address, path);
        request.method = "POST".to_owned();
        request.body = serde_json::to_vec(message)?;
        let response = self.namespace.enter(|| http::send(&address, &request))??;
        ensure!(
            response.status == 200,
            "{path}: {} {}",
            response.status,
            response.text()
        );
        Ok(())
    }

    fn fetch(&self, port: u16, path: &str) -> Result<String> {
        let mut curl = Command::new("curl");
        curl.args([
            "--silent",
            "--show-error",
            "--fail",
            "--noproxy",
            "*",
            "--cacert",
        ])
        .arg(self.root_file())
        .arg(format!("https://{}:{port}{path}", self.address));
        let output = self.namespace.output(&mut curl)?;
        ensure!(output.status.success(), "curl: {}", stderr_of(&output));
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Creates a CA and a leaf, because strict clients reject a self-signed leaf. The CA is written
    /// last, so its presence means that all files exist.
    fn make_certificates(&self) -> Result<()> {
        self.make("-subj /CN=bed-ca -keyout ca-key.pem -out ca.new", &[])?;
        let leaf = format!("subjectAltName=IP:{}", self.address);
        self.make_leaf("ca.new", "key.pem", "cert.pem", &leaf)?;
        fs::rename(self.directory.join("ca.new"), self.root_file())?;
        Ok(())
    }

    /// Issues a certificate for other names from the same CA, and returns its chain and key as PEM.
    /// The CA exists only after a start.
    pub fn certificate(&self, names: &[&str]) -> Result<(String, String)> {
        let names: Vec<String> = names.iter().map(|name| format!("DNS:{name}")).collect();
        let names = format!("subjectAltName={}", names.join(","));
        self.make_leaf("ca.pem", "other-key.pem", "other.pem", &names)?;
        let read = |name: &str| fs::read_to_string(self.directory.join(name));
        Ok((read("other.pem")?, read("other-key.pem")?))
    }

    fn make_leaf(&self, ca: &str, key: &str, chain: &str, names: &str) -> Result<()> {
        let arguments =
            format!("-subj /CN=bed-acme -CA {ca} -CAkey ca-key.pem -keyout {key} -out {chain}");
        let extensions = ["basicConstraints=critical,CA:FALSE", names];
        self.make(&arguments, &extensions)
    }

    fn make(&self, arguments: &str, extensions: &[&str]) -> Result<()> {
        let make = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3650";
        let output = Command::new("openssl")
            .current_dir(&self.directory)
            .args(make.split(' '))
            .args(arguments.split_whitespace())
            .args(
                extensions
                    .iter()
                    .flat_map(|extension| ["-addext", *extension]),
            )
            .output()
            .context("cannot run openssl")?;
        ensure!(output.status.success(), "openssl: {}", stderr_of(&output));
        Ok(())
    }

    /// Reaps exited child processes when the test cluster is removed.
    pub(super) fn reap(&self) {
        self.pebble.reap();
        self.staging.reap();
        self.dns.reap();
    }
}
