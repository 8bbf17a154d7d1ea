//! Runs JACO's ingress as a child process: this program with the `serve` subcommand.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result};
use jaco_adapters::ingress::{AccessLogOutput, HyperIngress, IngressLimits, IngressSettings};
use jaco_adapters::journal::Journal;
use jaco_adapters::seal::AesSealer;
use jaco_adapters::system::use_small_pages;
use jaco_adapters::transport::pki;
use jaco_core::cluster::certs::{AccountKey, Issued, key_name};
use jaco_core::hash::hex;
use jaco_core::id::{DeploymentName, Domain, ReplicaId, ServiceName};
use jaco_core::ingress::{PortRoute, Route, RouteTable, Upstream};
use jaco_core::manifest::spec::Protocol;
use jaco_core::ports::{IngressProxy, Sealer};
use jaco_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer};

use super::{Front, HOST, PLAIN, Ports, certificate, run, write};

/// The allocator that `jacod` uses (ADR 0013).
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The subcommand that runs this program as the ingress. Its argument is the settings file.
pub const SERVE: &str = "serve";

/// The settings of a JACO ingress under test.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Ours {
    pub http: u16,
    pub https: u16,
    pub tcp: u16,
    pub backend: u16,
    /// The number of additional hosts, each with a route and a certificate.
    pub others: usize,
    /// Enables the access log, which goes to standard error.
    pub logged: bool,
    /// The socket of a journal, which gets the access log instead.
    pub journal: Option<PathBuf>,
    /// Enables metrics per route.
    pub metered: bool,
}

impl Ours {
    /// Creates settings with one route and without access log or metrics.
    ///
    /// # Errors
    ///
    /// Fails if there are no free ports.
    pub fn new(backend: u16) -> Result<Self> {
        let Ports { http, https, tcp } = Ports::free()?;
        Ok(Self {
            http,
            https,
            tcp,
            backend,
            others: 0,
            logged: false,
            journal: None,
            metered: false,
        })
    }

    /// Returns the URL of the ingress for a scheme.
    pub fn url(&self, scheme: &str) -> String {
        match scheme {
            "https" => format!("https://{HOST}:{}/", self.https),
            _ => format!("http://{PLAIN}:{}/", self.http),
        }
    }

    /// Starts the ingress in a child process.
    ///
    /// # Errors
    ///
    /// Fails if it does not listen in time.
    pub fn start(&self, name: &'static str, files: &Path) -> Result<Front> {
        self.start_from(&std::env::current_exe()?, name, files)
    }

    /// Starts the ingress of another build of this program.
    ///
    /// # Errors
    ///
    /// Fails if it does not listen in time.
    pub fn start_from(&self, program: &Path, name: &'static str, files: &Path) -> Result<Front> {
        let file = write(
            files,
            &format!("{name}.json"),
            &serde_json::to_string(self)?,
        )?;
        let program = program.to_string_lossy();
        Ok(Front {
            name,
            http: self.http,
            https: self.https,
            tcp: Some(self.tcp),
            running: run(&program, &[SERVE, &file], self.http, &[])?,
            // With the access log, the writer thread counts too.
            thread: (!self.logged).then_some("ingress-0"),
        })
    }

    /// Builds the route table, including the additional hosts.
    ///
    /// # Errors
    ///
    /// Fails if a certificate cannot be created.
    pub fn table(&self) -> Result<RouteTable> {
        let upstream = Upstream {
            replica: ReplicaId::from("bench-web-0"),
            address: SocketAddrV4::new(Ipv4Addr::LOCALHOST, self.backend),
            local: true,
        };
        let upstreams = Arc::new(vec![upstream]);
        let mut table = RouteTable::default();
        for number in 0..=self.others {
            let domain = match number {
                0 => Domain::from(HOST),
                number => Domain::new(format!("host-{number}.test")),
            };
            table
                .certificates
                .insert(domain.clone(), Arc::new(issued(&domain)?));
            table.domains.insert(domain, vec![route(true, &upstreams)]);
        }
        let plain = route(false, &upstreams);
        let port = PortRoute {
            deployment: plain.deployment.clone(),
            service: plain.service.clone(),
            proxy_protocol: false,
            is_local: false,
            upstreams,
            hold: None,
        };
        table.domains.insert(Domain::from(PLAIN), vec![plain]);
        table.ports.insert((self.tcp, Protocol::Tcp), port);
        Ok(table)
    }
}

fn route(tls: bool, upstreams: &Arc<Vec<Upstream>>) -> Route {
    Route {
        path: String::new(),
        strip_path: false,
        response_timeout: None,
        policy: None,
        tls,
        deployment: DeploymentName::from("bench"),
        service: ServiceName::from("web"),
        upstreams: Arc::clone(upstreams),
    }
}

fn sealer() -> AesSealer {
    AesSealer::new(&[0; 32])
}

fn issued(domain: &Domain) -> Result<Issued> {
    let (chain, key) = certificate(domain.as_str())?;
    let serial = pki::serial(&pki::certificates(&chain)?[0]).context("no serial")?;
    Ok(Issued {
        key_sealed: hex(&sealer().seal(&key_name(domain), key.as_bytes())),
        chain,
        serial,
        not_before: Timestamp(0),
        not_after: Timestamp(u64::MAX),
        account: AccountKey {
            directory: "https://ca.test/dir".to_owned(),
            contact: None,
        },
    })
}

/// Starts an ingress with one worker in this process. Requires a tokio runtime.
///
/// # Errors
///
/// Fails if the ingress cannot be configured.
pub fn start_here(ours: &Ours) -> Result<HyperIngress> {
    start_with(ours, IngressLimits::default())
}

/// Starts an ingress like [`start_here`], with custom limits.
///
/// # Errors
///
/// Fails if the ingress cannot be configured.
pub fn start_with(ours: &Ours, limits: IngressLimits) -> Result<HyperIngress> {
    let at = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let settings = IngressSettings {
        workers: 1,
        metered: ours.metered,
        limits,
        ..IngressSettings::new(at(ours.http), at(ours.https), Arc::new(sealer()))
    };
    let log = match ours.journal {
        Some(_) => AccessLogOutput::BatchedEvents,
        None => AccessLogOutput::Json(Box::new(io::stderr())),
    };
    Ok(HyperIngress::start_with_log(settings, log)?)
}

/// Creates a single-threaded runtime, because each proxy has one worker.
///
/// # Errors
///
/// Fails if the thread cannot be started.
pub fn one_worker() -> io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
}

/// Serves the routes of a settings file until the process exits.
///
/// # Errors
///
/// Fails if the file cannot be read or the ingress does not start.
pub fn serve(file: &Path) -> Result<()> {
    use_small_pages();
    let ours: Ours = serde_json::from_str(&std::fs::read_to_string(file)?)?;
    if let Some(socket) = &ours.journal {
        let journal = Journal::open(socket.clone())?.with_filter(EnvFilter::new("info"));
        tracing_subscriber::registry().with(journal).init();
    } else if ours.logged {
        tracing_subscriber::fmt()
            .json()
            .flatten_event(true)
            .with_writer(io::sink)
            .init();
    }
    let runtime = one_worker()?;
    runtime.block_on(async {
        let ingress = start_here(&ours)?;
        ingress.publish(Arc::new(ours.table()?));
        std::future::pending::<Result<()>>().await
    })
}
