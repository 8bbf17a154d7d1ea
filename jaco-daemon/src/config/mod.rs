//! Parses and validates `jacod.yaml`. Every key has a default, and unknown keys are rejected.
//!
//! A version accepts only the keys that it implements. See `docs/reference/jacod.md`.

mod file;
mod floating;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use jaco_core::cidr::Block;
use jaco_core::cluster::addresses::Pool;
use jaco_core::cluster::mesh_pool::MeshPool;
use jaco_core::cluster::public_addresses;
use jaco_core::discovery::forward::{self, Upstreams};
use jaco_core::error::{Error, ErrorCode, Report, Span, Violation};
use jaco_core::images::pruning;
use jaco_core::ingress::certs;
use jaco_core::ingress::certs::dns::{ChallengeZone, DEFAULT_WAIT};
use jaco_core::ingress::trust::TrustedPeers;
use jaco_core::manifest::settings::{self, Setting};
use jaco_core::members::voter_label;
use jaco_core::network::firewall::LocalFirewallInputs;
use jaco_core::network::floating::FloatingSettings;
use jaco_core::node::containers::workloads::Workloads;
use serde::Deserialize;
use serde_json::{Map, Value};

use file::{File, ZoneSection};

pub use file::ExternalAccount;

/// Path of the file if neither the flag nor `JACO_CONFIG` is set.
pub const DEFAULT_PATH: &str = "/etc/jaco/jacod.yaml";
/// File name used in messages.
const FILE: &str = "jacod.yaml";
const DEFAULT_STATE_KEY: &str = "/etc/jaco/state.key";
/// Default value of `node_status_interval`.
const STATUS_INTERVAL: Duration = Duration::from_secs(30);

/// The validated daemon configuration.
#[derive(Clone, Debug)]
pub struct Config {
    pub data_dir: PathBuf,
    pub state_key: PathBuf,
    pub hostname: String,
    /// Listen address of the API. An unspecified host means the node's address (see `address.rs`).
    pub listen: SocketAddr,
    /// Listen address of raft. An unspecified host means the node's address.
    pub cluster: SocketAddr,
    /// Host that other members dial, if it differs from the listen address.
    pub advertise: Option<String>,
    pub unix_socket: PathBuf,
    /// In-memory directory for the files of secrets.
    pub runtime_dir: PathBuf,
    pub http: SocketAddr,
    pub https: SocketAddr,
    pub docker_host: String,
    /// The UDP port of the mesh.
    pub wg_port: u16,
    pub ipam_pool: Pool,
    pub mesh_pool: MeshPool,
    /// Upstream resolvers for names outside the cluster.
    pub dns_upstreams: Upstreams,
    /// Timeout of a query to one upstream resolver.
    pub dns_timeout: Duration,
    pub node_labels: BTreeMap<String, String>,
    /// Interval between the node's resource usage reports.
    pub node_status_interval: Duration,
    pub node_unreachable_after: Duration,
    pub acme: Acme,
    /// Load balancers that are trusted to report a client's address.
    pub trusted_proxies: TrustedPeers,
    /// Limits for workloads on this host, and defaults for workloads that set none.
    pub workloads: Workloads,
    /// Networks that containers must not reach.
    pub isolation_deny: Vec<Block>,
    /// Networks that may reach the API and raft, in addition to members and private networks.
    pub control_plane_allow: Vec<Block>,
    /// Policy for removing unused images.
    pub images: pruning::PruneSettings,
    pub audit_retention: usize,
    pub log_level: String,
    /// Listen address of the Prometheus endpoint, which is disabled by default.
    pub metrics: Option<SocketAddr>,
    /// The URL of an OpenTelemetry collector.
    pub collector: Option<String>,
}

/// A [`Config`], and the settings that it has no field for.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ExtendedConfig {
    pub config: Config,
    pub floating_addresses: Vec<FloatingSettings>,
}

/// Settings from the `acme_*` keys.
#[derive(Clone, Debug)]
pub struct Acme {
    /// Settings for ordering certificates.
    pub settings: certs::CertSettings,
    /// File with additional roots for verifying the CA's own TLS certificate.
    pub root: Option<PathBuf>,
    /// External account that new ACME accounts are bound to.
    pub bound_to: Option<ExternalAccount>,
    /// The zones in which DNS-01 challenges can be answered.
    pub zones: Vec<ChallengeZone>,
}

impl Config {
    /// Returns the firewall settings that are specific to this node.
    pub fn local_rules(&self) -> LocalFirewallInputs {
        LocalFirewallInputs {
            deny: self.isolation_deny.clone(),
            control_ports: vec![self.listen.port(), self.cluster.port()],
            allow: self.control_plane_allow.clone(),
        }
    }
}

/// Configuration inputs from environment variables and the host, gathered in one place.
#[derive(Clone, Debug, Default)]
pub struct HostEnvironment {
    pub data_dir: Option<PathBuf>,
    pub log_level: Option<String>,
    pub collector: Option<String>,
    pub state_key: Option<PathBuf>,
    pub hostname: String,
    /// The text of `/etc/resolv.conf`.
    pub resolv_conf: String,
}

/// Reads and validates the configuration. If `path` is `None` and the default file is missing, all
/// keys have their defaults.
///
/// # Errors
///
/// Returns all violations, each with the code `config_invalid`.
pub fn load(path: Option<&Path>, environment: &HostEnvironment) -> Result<Config, Report> {
    load_extended(path, environment).map(|extended| extended.config)
}

/// Reads the configuration like [`load`], and returns all of its settings.
///
/// # Errors
///
/// The same errors as [`load`].
pub fn load_extended(
    path: Option<&Path>,
    environment: &HostEnvironment,
) -> Result<ExtendedConfig, Report> {
    let text = match std::fs::read_to_string(path.unwrap_or(Path::new(DEFAULT_PATH))) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound && path.is_none() => {
            String::new()
        }
        Err(error) => {
            let path = path.unwrap_or(Path::new(DEFAULT_PATH)).display();
            let error = invalid("config", format!("read {path}: {error}"));
            return Err(Report {
                violations: vec![violation(error, None)],
            });
        }
    };

    parse_extended(&text, environment)
}

/// Parses and validates the text of a configuration.
///
/// # Errors
///
/// Returns all violations in file order, each with the code `config_invalid`.
pub fn parse(text: &str, environment: &HostEnvironment) -> Result<Config, Report> {
    parse_extended(text, environment).map(|extended| extended.config)
}

fn parse_extended(text: &str, environment: &HostEnvironment) -> Result<ExtendedConfig, Report> {
    let (settings, mut report) = settings::read(text, FILE);
    for violation in &mut report.violations {
        violation.code = ErrorCode::ConfigInvalid;
    }

    // Decode each key alone, so that every invalid one is reported with its position.
    let mut file = Value::Object(Map::new());
    for setting in &settings {
        let mut alone = Value::Object(Map::new());
        alone[&setting.key] = setting.value.clone();
        match File::deserialize(&alone) {
            Ok(_) => file[&setting.key] = setting.value.clone(),
            Err(error) => {
                let error = invalid(&setting.key, error.to_string());
                report.violations.push(violation(error, Some(setting.span)));
            }
        }
    }

    let mut errors = Vec::new();
    let file = File::deserialize(&file).unwrap_or_default();
    errors.extend(floating::violations(&file).map(|(key, message)| invalid(&key, message)));
    let floating_addresses = file.floating_addresses.clone();
    let config = check(file, environment, &mut errors).map(|config| ExtendedConfig {
        config,
        floating_addresses,
    });
    for error in errors {
        let field = error.details.get("field").map_or("", String::as_str);
        // Report nested fields such as `dns.forwarders[0]` at their top-level key.
        let head = field.split(['.', '[']).next().unwrap_or(field);
        let at = |setting: &&Setting| setting.key == head;
        let span = settings.iter().find(at).map(|setting| setting.span);
        report.violations.push(violation(error, span));
    }

    report.violations.sort_by_key(|violation| violation.span);
    config.filter(|_| report.is_empty()).ok_or(report)
}

/// Validates all values, adding an error to `errors` for each invalid one. Returns `None` if no
/// configuration can be built.
fn check(file: File, environment: &HostEnvironment, errors: &mut Vec<Error>) -> Option<Config> {
    let mut record = |error: Error| errors.push(error);
    let acme = acme(&file).map_err(&mut record).ok();

    let listen = address("listen_addr", &file.listen_addr)
        .map_err(&mut record)
        .ok();
    let cluster = address("cluster_addr", &file.cluster_addr)
        .map_err(&mut record)
        .ok();
    let taken = listen
        .zip(cluster)
        .filter(|(one, other)| overlap(*one, *other));
    if let Some((listen, _)) = taken {
        let message = format!("{listen} is already used by listen_addr");
        record(invalid("cluster_addr", message));
    }

    let hostname = Some(file.hostname)
        .filter(|name| !name.is_empty())
        .unwrap_or_else(|| environment.hostname.clone());
    if !jaco_core::id::is_hostname(&hostname) {
        let message = format!("\"{hostname}\" is not a hostname");
        record(invalid("hostname", message));
    }

    let log_level = environment.log_level.clone().unwrap_or(file.log_level);
    if !["debug", "info", "warn", "error"].contains(&log_level.as_str()) {
        let message = format!("\"{log_level}\" is not one of debug, info, warn, error");
        record(invalid("log_level", message));
    }

    if let Err(error) = voter_label::check_value(&file.node_labels)
        .and_then(|()| public_addresses::check_label(&file.node_labels))
    {
        record(invalid("node_labels", error.message));
    }

    let collector = environment.collector.clone();
    let is_web = |url: &String| url.starts_with("http://") || url.starts_with("https://");
    if let Some(url) = collector.as_ref().filter(|url| !is_web(url)) {
        let message = format!("\"{url}\" is not a URL like http://collector.example:4318");
        record(invalid("JACO_OTLP_ENDPOINT", message));
    }

    let http = address("http_addr", &file.http_addr)
        .map_err(&mut record)
        .ok();
    let https = address("https_addr", &file.https_addr)
        .map_err(&mut record)
        .ok();
    let docker_host = docker_host(file.docker_host).map_err(&mut record).ok();

    let ipam_pool = pool("ipam_pool", &file.ipam_pool).map_err(&mut record).ok();
    let mesh_pool = mesh_pool(&file.mesh_pool, ipam_pool)
        .map_err(&mut record)
        .ok();

    let resolv_conf = &environment.resolv_conf;
    let dns_upstreams = ipam_pool.and_then(|pool| {
        let upstreams = forward::upstreams(&file.dns.forwarders, resolv_conf, pool);
        upstreams.map_err(&mut record).ok()
    });
    let dns_timeout = dns_timeout(&file.dns).map_err(&mut record).ok();

    let node_status_interval = status_interval(&file.node_status_interval)
        .map_err(&mut record)
        .ok();
    let node_unreachable_after = seconds("node_unreachable_after", &file.node_unreachable_after)
        .map_err(&mut record)
        .ok();

    let trusted_proxies = TrustedPeers::read(&file.ingress.trusted_proxies)
        .map_err(&mut record)
        .ok();
    let metrics = Some(file.metrics_addr)
        .filter(|text| !text.is_empty())
        .map(|text| address("metrics_addr", &text))
        .transpose()
        .map_err(&mut record)
        .ok();

    for (key, message) in file.workloads.violations() {
        record(invalid(key, message));
    }

    let isolation_deny = LocalFirewallInputs::read_deny(&file.isolation.deny)
        .map_err(|message| invalid("isolation.deny", message))
        .map_err(&mut record)
        .ok();
    let control_plane_allow = allowed(&file.control_plane.allow).map_err(&mut record).ok();
    let images = images(&file.images).map_err(&mut record).ok();

    let networks = [ipam_pool?.to_string(), mesh_pool?.to_string()];
    Some(Config {
        data_dir: environment.data_dir.clone().unwrap_or(file.data_dir),
        state_key: environment
            .state_key
            .clone()
            .unwrap_or_else(|| DEFAULT_STATE_KEY.into()),
        hostname,
        listen: listen?,
        cluster: cluster?,
        advertise: Some(file.advertise_addr).filter(|host| !host.is_empty()),
        unix_socket: file.unix_socket,
        runtime_dir: file.runtime_dir,
        http: http?,
        https: https?,
        docker_host: docker_host?,
        wg_port: file.wg_port,
        ipam_pool: ipam_pool?,
        mesh_pool: mesh_pool?,
        dns_upstreams: dns_upstreams?,
        dns_timeout: dns_timeout?,
        node_labels: file.node_labels,
        node_status_interval: node_status_interval?,
        node_unreachable_after: node_unreachable_after?,
        acme: acme?,
        trusted_proxies: trusted_proxies?.without(&networks),
        workloads: file.workloads,
        isolation_deny: isolation_deny?,
        control_plane_allow: control_plane_allow?,
        images: images?,
        audit_retention: file.audit_retention,
        log_level,
        metrics: metrics?,
        collector,
    })
}

fn address(key: &str, text: &str) -> Result<SocketAddr, Error> {
    let host = if text.starts_with(':') { "0.0.0.0" } else { "" };
    format!("{host}{text}")
        .parse()
        .map_err(|_| invalid(key, format!("\"{text}\" is not an address and port")))
}

fn acme(file: &File) -> Result<Acme, Error> {
    let ca = file.acme_ca.as_str();
    if !ca.is_empty() && !ca.starts_with("https://") {
        let message = format!("\"{ca}\" is not an https:// address");
        return Err(invalid("acme_ca", message));
    }

    let mail = file.acme_email.as_str();
    if !mail.is_empty() && !mail.contains('@') {
        let message = format!("\"{mail}\" is not an email address");
        return Err(invalid("acme_email", message));
    }

    if let Some(account) = &file.acme_eab {
        let is_base64 = |c: char| c.is_ascii_alphanumeric() || "-_+/=".contains(c);
        let key = &account.hmac_key;
        if account.kid.is_empty() || key.is_empty() || !key.chars().all(is_base64) {
            let message = "kid and hmac_key must be the values that the CA issued";
            return Err(invalid("acme_eab", message));
        }
        if ca.is_empty() {
            let message = "Let's Encrypt does not use external accounts; set acme_ca to your CA";
            return Err(invalid("acme_eab", message));
        }
    }

    let skip_staging = file.acme_skip_staging;
    Ok(Acme {
        settings: certs::CertSettings::new(file.acme_enabled, ca, mail, skip_staging),
        root: Some(file.acme_ca_root.clone()).filter(|path| !path.as_os_str().is_empty()),
        bound_to: file.acme_eab.clone(),
        zones: challenge_zones(&file.acme_dns)?,
    })
}

fn challenge_zones(sections: &[ZoneSection]) -> Result<Vec<ChallengeZone>, Error> {
    let mut zones: Vec<ChallengeZone> = Vec::new();
    for (index, section) in sections.iter().enumerate() {
        let invalid = |message| invalid(&format!("acme_dns[{index}]"), message);
        let wait = section.wait.as_ref().map_or(Some(DEFAULT_WAIT), duration);
        let zone = ChallengeZone {
            name: section.zone.trim_end_matches('.').to_lowercase().into(),
            all_domains: section.all_domains,
            wait: wait.ok_or_else(|| invalid("wait must be a duration such as 60s"))?,
            provider: section.provider.clone(),
        };

        let is_repeated = zones.iter().any(|other| other.name == zone.name);
        if let Some(message) = zone
            .violation()
            .or(is_repeated.then_some("zone is listed twice"))
        {
            return Err(invalid(message));
        }
        zones.push(zone);
    }
    Ok(zones)
}

fn pool(key: &str, text: &str) -> Result<Pool, Error> {
    Pool::parse(text)
        .ok_or_else(|| invalid(key, format!("\"{text}\" is not a /16 like 10.244.0.0/16")))
}

/// Returns true if two listeners would bind the same port on the same address.
fn overlap(one: SocketAddr, other: SocketAddr) -> bool {
    let hosts = [one.ip(), other.ip()];
    let everywhere = hosts.iter().any(IpAddr::is_unspecified);
    one.port() == other.port() && (everywhere || hosts[0] == hosts[1])
}

/// Parses `mesh_pool`. If `ipam_pool` is invalid, the check for overlap is skipped.
fn mesh_pool(text: &str, ipam_pool: Option<Pool>) -> Result<MeshPool, Error> {
    let shape = || format!("\"{text}\" is not a network from /16 to /28 like 10.245.0.0/24");
    let pool = MeshPool::parse(text).ok_or_else(|| invalid("mesh_pool", shape()))?;
    match ipam_pool {
        Some(containers) if !pool.is_disjoint_from(containers) => Err(invalid(
            "mesh_pool",
            format!("{pool} overlaps ipam_pool {containers}"),
        )),
        _ => Ok(pool),
    }
}

/// Parses the address blocks of `control_plane.allow`.
fn allowed(list: &[String]) -> Result<Vec<Block>, Error> {
    let block = |(index, text): (usize, &String)| {
        let key = format!("control_plane.allow[{index}]");
        let shape = || format!("\"{text}\" is not an IP address or a block like 203.0.113.0/24");
        Block::read(text).ok_or_else(|| invalid(&key, shape()))
    };
    list.iter().enumerate().map(block).collect()
}

/// Parses the `images` section. `keep` must be at least an hour, and `disk` between 1% and 100%.
fn images(images: &file::ImagesSection) -> Result<pruning::PruneSettings, Error> {
    let in_units = |suffix, unit: u64| {
        let number = images.keep.strip_suffix(suffix)?.parse::<u64>().ok()?;
        number.checked_mul(unit)
    };
    let keep = in_units("h", 3_600)
        .or_else(|| in_units("d", 86_400))
        .filter(|seconds| *seconds > 0)
        .ok_or_else(|| {
            let message = format!("\"{}\" is not a duration like 12h or 14d", images.keep);
            invalid("images.keep", message)
        })?;

    let disk = images
        .disk
        .strip_suffix('%')
        .and_then(|number| number.parse().ok())
        .filter(|disk| (1..=100).contains(disk))
        .ok_or_else(|| {
            let message = format!("\"{}\" is not a percentage like 80%", images.disk);
            invalid("images.disk", message)
        })?;

    Ok(pruning::PruneSettings {
        keep: Duration::from_secs(keep),
        disk,
    })
}

fn docker_host(text: String) -> Result<String, Error> {
    if text.starts_with("unix://") {
        return Ok(text);
    }
    Err(invalid(
        "docker_host",
        format!("\"{text}\" is not a unix:// address"),
    ))
}

/// Parses `node_status_interval`, which must be between 5 s and 5 min. Zero selects the default.
fn status_interval(value: &Value) -> Result<Duration, Error> {
    let range = Duration::from_secs(5)..=Duration::from_secs(300);
    match duration(value) {
        Some(Duration::ZERO) => Ok(STATUS_INTERVAL),
        Some(interval) if range.contains(&interval) => Ok(interval),
        _ => Err(invalid(
            "node_status_interval",
            format!("must be between 5s and 5m, got {value}"),
        )),
    }
}

/// Parses the DNS timeout. `forwarder_timeout` is the Go version's key and follows its rules: it
/// accepts any unit, and zero means unset.
fn dns_timeout(dns: &file::DnsSection) -> Result<Duration, Error> {
    let value = &dns.forwarder_timeout;
    match duration(value) {
        Some(Duration::ZERO) => seconds("dns.timeout", &dns.timeout),
        Some(timeout) if timeout <= Duration::from_secs(3600) => Ok(timeout),
        _ => {
            let message = format!("must be a duration of at most 1h such as 500ms, got {value}");
            Err(invalid("dns.forwarder_timeout", message))
        }
    }
}

fn duration(value: &Value) -> Option<Duration> {
    let text = value.as_str();
    settings::duration(&text.map_or_else(|| value.to_string(), str::to_owned))
}

fn seconds(key: &str, text: &str) -> Result<Duration, Error> {
    let allowed = Duration::from_secs(1)..=Duration::from_secs(3600);

    settings::duration(text)
        .filter(|duration| allowed.contains(duration))
        .ok_or_else(|| invalid(key, format!("\"{text}\" is not between 1s and 3600s")))
}

fn invalid(key: &str, message: impl Into<String>) -> Error {
    let message = format!("{key}: {}", message.into());
    Error::new(ErrorCode::ConfigInvalid, message).with("field", key)
}

fn violation(error: Error, span: Option<Span>) -> Violation {
    Violation {
        code: error.code,
        message: error.message,
        file: FILE.to_owned(),
        path: error.details.get("field").cloned().unwrap_or_default(),
        span,
        details: error.details,
    }
}
