//! `make check NAME=conformance`: sends the requests of a public corpus through the ingress, byte
//! for byte.
//!
//! gunicorn's source package contains requests that its parser must accept or reject, including
//! request smuggling attempts. Each file is sent to the ingress with a routed host name, and a
//! backend records what arrives. An invalid request must be rejected or listed in [`PASSED`] with a
//! reason. The backend must never see more requests than the client got responses, because that
//! would be smuggling.
//!
//! The route has every rule switched on, so each request also gets valid credentials.

use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddrV4, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use jaco_benches::front::{Ours, PLAIN, start_here};
use jaco_benches::peer::install;
use jaco_core::id::Domain;
use jaco_core::ports::IngressProxy;
use jaco_testkit::routes::{BROWSER_HEADERS, with_all_rules};
use tempfile::TempDir;

const CORPUS: &str = "gunicorn==27.0.1";
/// Time without a response after which the ingress is assumed to be waiting for more input.
const READ_TIMEOUT: Duration = Duration::from_millis(400);
/// Time to watch the backend for smuggled requests; no event signals that none will arrive.
const QUIET_PERIOD: Duration = Duration::from_millis(30);

/// Requests that gunicorn rejects but a proxy may forward, each with the reason.
const PASSED: [(&str, &str); 20] = [
    ("003c", OF_THE_SERVICE),
    ("006", WIDER_LIMITS),
    ("007", WIDER_LIMITS),
    ("008", WIDER_LIMITS),
    ("010", WIDER_LIMITS),
    ("011", WIDER_LIMITS),
    ("012", WIDER_LIMITS),
    ("017", WIDER_LIMITS),
    ("limit_header_default_01", WIDER_LIMITS),
    ("019", OVERWRITTEN),
    ("040", UNDERSCORE),
    ("chunked_07", UNDERSCORE),
    ("041", OF_THE_SERVICE),
    ("chunked_09", REWRITTEN),
    ("rfc9110_trailer_forbidden_cl_01", REWRITTEN),
    ("rfc9110_trailer_forbidden_host_01", REWRITTEN),
    ("rfc9110_trailer_forbidden_te_01", REWRITTEN),
    ("rfc9112_bare_lf_01", REWRITTEN),
    ("rfc9112_leading_crlf_02", REWRITTEN),
    ("rfc9112_target_non_ascii_02", OF_THE_SERVICE),
];
const WIDER_LIMITS: &str = "within JACO's limits, which are higher";
const OVERWRITTEN: &str = "the scheme that the client claims is overwritten";
const UNDERSCORE: &str =
    "a header name with an underscore is a different name; the service can reject it";
const OF_THE_SERVICE: &str = "unambiguous, so the service can reject it";
const REWRITTEN: &str =
    "lengths, line endings and trailers are re-encoded, so the backend never sees it";

pub(crate) fn main() -> Result<()> {
    install(&["python3-pip"])?;
    let files = TempDir::with_prefix("jaco-corpus-")?;
    let corpus = fetch(files.path())?;
    let runtime = tokio::runtime::Runtime::new()?;
    let server = runtime.block_on(Server::start())?;
    let authenticator = runtime.block_on(Server::start())?;
    let ours = Ours::new(server.port)?;
    let mut table = ours.table()?;
    let routes = table.domains.entry(Domain::from(PLAIN)).or_default();
    let plain = routes.pop().context("the table has no plain route")?;
    let address = SocketAddrV4::new(Ipv4Addr::LOCALHOST, authenticator.port);
    routes.push(with_all_rules(plain, address));
    let ingress = runtime.block_on(async { start_here(&ours) })?;
    ingress.publish(Arc::new(table));
    let valid = run(ours.http, &server, &corpus.join("valid"))?;
    let invalid = run(ours.http, &server, &corpus.join("invalid"))?;
    let mut odd = 0;
    for (kind, outcomes) in [("valid", &valid), ("invalid", &invalid)] {
        for outcome in outcomes {
            let known = PASSED.iter().find(|(name, _)| *name == outcome.name);
            let as_expected = match kind {
                "valid" => outcome.is_served(),
                _ => !outcome.is_served() || known.is_some(),
            };
            // A malformed body aborts a request that has already been forwarded.
            let smuggled = outcome.seen > outcome.statuses.len().max(1);
            if !as_expected || smuggled || known.is_some() {
                let reason = known.map_or("", |(_, reason)| reason);
                println!("{kind}/{outcome} {reason}");
            }
            odd += usize::from(smuggled || kind == "invalid" && !as_expected);
        }
        let served = outcomes
            .iter()
            .filter(|outcome| outcome.is_served())
            .count();
        let files = outcomes.len();
        println!(
            "corpus {kind} files={files} served={served} refused={}",
            files - served
        );
    }
    let [approved, forwarded] = [authenticator, server].map(|it| it.seen.load(Ordering::SeqCst));
    println!("corpus requests approved={approved} forwarded={forwarded}");
    ensure!(approved >= forwarded, "requests bypassed authentication");
    ensure!(odd == 0, "{odd} files were unexpectedly accepted");
    Ok(())
}

/// The result of sending one corpus file.
struct Outcome {
    name: String,
    /// The status code of each response.
    statuses: Vec<u16>,
    /// The number of responses that came from the backend.
    answered: usize,
    /// The number of requests that the backend received.
    seen: usize,
}

impl Outcome {
    /// Returns true if every request in the file was forwarded.
    fn is_served(&self) -> bool {
        self.answered > 0 && self.answered == self.statuses.len()
    }
}

impl std::fmt::Display for Outcome {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self {
            name,
            statuses,
            seen,
            ..
        } = self;
        write!(f, "{name}: answers {statuses:?}, {seen} seen by the server")
    }
}

fn run(port: u16, server: &Server, folder: &Path) -> Result<Vec<Outcome>> {
    let entries = fs::read_dir(folder)?.collect::<std::io::Result<Vec<_>>>()?;
    let paths = entries.into_iter().map(|entry| entry.path());
    let mut paths: Vec<PathBuf> = paths
        .filter(|path| path.extension().is_some_and(|it| it == "http"))
        .collect();
    paths.sort();
    let outcome = |path: &PathBuf| {
        let name = path
            .file_stem()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        let before = server.seen.load(Ordering::SeqCst);
        let answers = ask(port, &routed(&unescaped(&fs::read(path)?)))?;
        let statuses = statuses(&answers);
        // A failed authentication would hide whether the parser accepts the request.
        let is_admitted = !statuses.iter().any(|status| matches!(status, 401 | 503));
        ensure!(is_admitted, "{name} failed authentication: {statuses:?}");
        thread::sleep(QUIET_PERIOD);
        Ok(Outcome {
            name,
            answered: statuses.iter().filter(|status| **status == 200).count(),
            statuses,
            seen: server.seen.load(Ordering::SeqCst) - before,
        })
    };
    paths.iter().map(outcome).collect()
}

/// Downloads the corpus with pip, from its configured index.
fn fetch(folder: &Path) -> Result<PathBuf> {
    let call = |arguments: &[&str]| -> Result<()> {
        let status = Command::new(arguments[0])
            .args(&arguments[1..])
            .current_dir(folder)
            .status()?;
        ensure!(status.success(), "{} failed", arguments.join(" "));
        Ok(())
    };
    call(&[
        "pip",
        "download",
        "--quiet",
        "--no-deps",
        "--no-binary=:all:",
        CORPUS,
    ])?;
    let name = CORPUS.replace("==", "-");
    call(&["tar", "xzf", &format!("{name}.tar.gz")])?;
    Ok(folder.join(name).join("tests/requests"))
}

/// Decodes a corpus file. Its literal line breaks exist only for readability.
fn unescaped(text: &[u8]) -> Vec<u8> {
    let text: Vec<u8> = text.iter().copied().filter(|byte| *byte != b'\n').collect();
    let mut bytes = Vec::new();
    let mut rest = text.as_slice();
    while let [first, others @ ..] = rest {
        let (byte, after) = match rest {
            [b'\\', b'r', after @ ..] => (b'\r', after),
            [b'\\', b'n', after @ ..] => (b'\n', after),
            [b'\\', b't', after @ ..] => (b'\t', after),
            [b'\\', b'0', after @ ..] => (0, after),
            [b'\\', b'x', high, low, after @ ..] => (hexadecimal([*high, *low]), after),
            _ => (*first, others),
        };
        bytes.push(byte);
        rest = after;
    }
    bytes
}

fn hexadecimal(digits: [u8; 2]) -> u8 {
    let digits = std::str::from_utf8(&digits).unwrap_or_default();
    u8::from_str_radix(digits, 16).unwrap_or_default()
}

/// Rewrites the requests to use the routed host, and adds credentials before it. Only headers after
/// a `... HTTP/1.x` line are changed.
fn routed(bytes: &[u8]) -> Vec<u8> {
    let mut lines: Vec<Vec<u8>> = Vec::new();
    // The start of a request head that has no `Host` header yet.
    let mut begun = None;
    for line in bytes.split_inclusive(|byte| *byte == b'\n') {
        let text = String::from_utf8_lossy(line);
        let is_host = text
            .get(..5)
            .is_some_and(|name| name.eq_ignore_ascii_case("host:"));
        if is_host && text.trim().len() > 5 {
            let credentials = begun.take().map_or("", |_| BROWSER_HEADERS);
            lines.push(format!("{credentials}{}{PLAIN}\r\n", &text[..5]).into_bytes());
            continue;
        }
        if line == b"\r\n"
            && let Some(place) = begun.take()
        {
            let added = format!("{BROWSER_HEADERS}Host: {PLAIN}\r\n");
            lines.insert(place, added.into_bytes());
        }
        lines.push(line.to_vec());
        if text.trim_end().ends_with(" HTTP/1.1") || text.trim_end().ends_with(" HTTP/1.0") {
            begun = Some(lines.len());
        }
    }
    lines.concat()
}

fn ask(port: u16, bytes: &[u8]) -> Result<Vec<u8>> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    stream.set_read_timeout(Some(READ_TIMEOUT))?;
    // The ingress stops reading once it has rejected a request.
    let _ = stream.write_all(bytes);
    let mut answers = Vec::new();
    let mut buffer = [0; 4096];
    loop {
        match stream.read(&mut buffer) {
            Ok(0) => break,
            Ok(count) => answers.extend_from_slice(&buffer[..count]),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(_) => break,
        }
    }
    let _ = stream.shutdown(Shutdown::Both);
    Ok(answers)
}

/// Extracts the status codes. No body in the corpus resembles a status line.
fn statuses(answers: &[u8]) -> Vec<u16> {
    let text = String::from_utf8_lossy(answers);
    let lines = text.match_indices("HTTP/1.").filter(|(at, _)| {
        let before = text[..*at].chars().next_back();
        before.is_none_or(|it| it == '\n' || it == 'k')
    });
    let status = |(at, _): (usize, &str)| text.get(at + 9..at + 12)?.parse().ok();
    lines.filter_map(status).collect()
}

/// A backend that accepts whatever hyper accepts, and counts the requests.
struct Server {
    port: u16,
    seen: Arc<AtomicUsize>,
}

impl Server {
    async fn start() -> Result<Self> {
        let listener = tokio::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let port = listener.local_addr()?.port();
        let seen = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&seen);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let counter = Arc::clone(&counter);
                let service = service_fn(move |request| answer(request, Arc::clone(&counter)));
                let builder = hyper::server::conn::http1::Builder::new();
                tokio::spawn(builder.serve_connection(TokioIo::new(stream), service));
            }
        });
        Ok(Self { port, seen })
    }
}

async fn answer(
    request: Request<Incoming>,
    seen: Arc<AtomicUsize>,
) -> Result<Response<Full<Bytes>>> {
    seen.fetch_add(1, Ordering::SeqCst);
    request
        .into_body()
        .collect()
        .await
        .context("body ended early")?;
    Ok(Response::new(Full::from("ok")))
}
