//! Runs wrk, h2load or the handshake generator, and parses the results.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustls::HandshakeKind;

use super::sample::Sample;
use super::{Front, HOST, PLAIN, handshakes};

/// A kind of load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Load {
    /// HTTP/1.1 on keep-alive connections.
    Http,
    /// HTTP/1.1 on keep-alive TLS connections.
    Https,
    /// A connection with a full handshake for each request.
    Handshakes,
    /// A connection with a resumed session for each request.
    Resumptions,
    /// HTTP/2 over TLS, with ten concurrent requests per connection.
    Http2,
    /// HTTP/1.1 through a forwarded TCP port.
    Tcp,
}

impl Load {
    /// Returns the name of this load in result rows.
    pub fn name(self) -> &'static str {
        match self {
            Self::Http => "http",
            Self::Https => "https",
            Self::Handshakes => "handshakes",
            Self::Resumptions => "resumptions",
            Self::Http2 => "http2",
            Self::Tcp => "tcp",
        }
    }

    /// Returns the URL to load, or `None` if the proxy does not support this load.
    pub fn url(self, front: &Front) -> Option<String> {
        Some(match self {
            Self::Http => format!("http://{PLAIN}:{}/", front.http),
            Self::Tcp => format!("http://{PLAIN}:{}/", front.tcp?),
            Self::Https | Self::Handshakes | Self::Resumptions | Self::Http2 => {
                format!("https://{HOST}:{}/", front.https)
            }
        })
    }
}

/// Puts a proxy under load for `seconds`.
///
/// # Errors
///
/// Fails if any request fails.
pub fn run(front: &Front, load: Load, connections: usize, seconds: usize) -> Result<Sample> {
    let url = load.url(front).context("this proxy has no such port")?;
    with_cpu_time(front, || match load {
        Load::Http2 => h2load(&url, connections, seconds),
        Load::Handshakes => handshakes::run(front.https, HandshakeKind::Full, connections, seconds),
        Load::Resumptions => {
            handshakes::run(front.https, HandshakeKind::Resumed, connections, seconds)
        }
        _ => wrk(&url, None, connections, seconds),
    })
    .with_context(|| format!("{} {}", front.name, load.name()))
}

/// Runs a load that returns its number of requests, and adds the proxy's CPU time per request.
pub(super) fn with_cpu_time(
    front: &Front,
    load: impl FnOnce() -> Result<(f64, Sample)>,
) -> Result<Sample> {
    let before = (front.cpu()?, front.user_time()?);
    let (total, mut sample) = load()?;
    let per_request = |time: Duration| time.as_secs_f64() * 1e6 / total.max(1.0);
    sample.cpu = per_request(front.cpu()?.saturating_sub(before.0));
    sample.user = per_request(front.user_time()?.saturating_sub(before.1));
    Ok(sample)
}

/// Runs wrk, optionally with one more request header.
///
/// # Errors
///
/// Fails if any request fails.
pub fn wrk(
    url: &str,
    header: Option<&str>,
    connections: usize,
    seconds: usize,
) -> Result<(f64, Sample)> {
    let mut command = Command::new("wrk");
    command
        .args(["-t1", "--latency", "--timeout", "30s"])
        .args([format!("-c{connections}"), format!("-d{seconds}s")]);
    if let Some(header) = header {
        command.args(["-H", header]);
    }
    let output = command.arg(url).output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    let failed = ["Non-2xx", "Socket errors"]
        .iter()
        .any(|w| text.contains(w));
    ensure!(output.status.success() && !failed, "{text}");
    // In "120034 requests in 2.00s, …", the number comes before its label.
    let summary = text
        .lines()
        .find_map(|line| line.trim().split_once(" requests in"));
    let total = summary.context("no summary from wrk")?.0.parse()?;
    let sample = Sample {
        rate: word_after(&text, "Requests/sec:")?.parse()?,
        p50: microseconds(word_after(&text, "50%")?)?,
        p99: microseconds(word_after(&text, "99%")?)?,
        cpu: 0.0,
        user: 0.0,
    };
    Ok((total, sample))
}

fn h2load(url: &str, connections: usize, seconds: usize) -> Result<(f64, Sample)> {
    let output = Command::new("h2load")
        .args(["-t1", "-m10", "--warm-up-time=0"])
        .args([format!("-c{connections}"), format!("-D{seconds}")])
        .arg(url)
        .output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    // "requests: 9 total, 9 started, 9 done, 9 succeeded, 0 failed, 0 errored, 0 timeout"
    let summary = text
        .lines()
        .find_map(|line| line.strip_prefix("requests: "));
    let summary = summary.context("no summary from h2load")?;
    let count = |word: &str| {
        let part = summary.split(", ").find(|part| part.ends_with(word));
        part.and_then(|part| part.split(' ').next()?.parse::<f64>().ok())
    };
    let done = count("succeeded").unwrap_or_default();
    let failed = count("failed").unwrap_or(1.0);
    ensure!(
        output.status.success() && done > 0.0 && failed == 0.0,
        "{text}"
    );
    // "finished in 2.00s, 34563.50 req/s, 5.2MB/s"
    let finished = text
        .lines()
        .find_map(|line| line.strip_prefix("finished in "));
    let rate = finished.and_then(|line| line.split(", ").nth(1)?.strip_suffix(" req/s"));
    let sample = Sample {
        rate: rate.context("no rate from h2load")?.parse()?,
        p50: 0.0,
        p99: 0.0,
        cpu: 0.0,
        user: 0.0,
    };
    Ok((done, sample))
}

/// Returns the second word of the line that starts with `label`.
fn word_after<'a>(text: &'a str, label: &str) -> Result<&'a str> {
    let mut lines = text.lines().map(str::split_whitespace);
    let found = lines.find_map(|mut words| (words.next()? == label).then(|| words.next())?);
    found.with_context(|| format!("no {label} from wrk"))
}

/// Parses a duration as wrk prints it: `12.34us`, `1.23ms` or `1.23s`.
fn microseconds(text: &str) -> Result<f64> {
    let units = [("us", 1.0), ("ms", 1e3), ("s", 1e6)];
    let found = units
        .iter()
        .find_map(|&(unit, scale)| Some((text.strip_suffix(unit)?, scale)));
    let (number, scale) = found.with_context(|| format!("wrk's time {text} has no unit"))?;
    Ok(number.parse::<f64>()? * scale)
}
