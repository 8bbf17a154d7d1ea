//! `self-upgrade`: replaces the programs of this host by those of a signed release (spec 11).

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::process::Output;
use std::time::{Duration, Instant};

use jaco_core::cluster::node::FailedUpgrade;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::release::{Release, Version, architecture};
use serde_json::json;
use tokio::process::Command;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{sleep, timeout};

use crate::cli::args::SelfUpgrade;
use crate::cli::programs::{Programs, Unpacked, unpack};
use crate::cli::releases::{SignedRelease, unverified};
use crate::cli::wiring::{local_client, now};
use crate::cli::{Context, Failure, systemd};

/// How long `jacod --version` may take.
const VERSION_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a daemon may take to answer its first call.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(10);
/// By then, the service manager has killed a daemon that does not stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(100);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(in crate::cli) async fn run(context: &Context, args: &SelfUpgrade) -> Result<(), Failure> {
    let release = Release::at(&args.url)?;
    let installed: Version = env!("CARGO_PKG_VERSION").parse()?;
    release.admit(installed, architecture(std::env::consts::ARCH))?;
    let version = release.version;
    if version == installed {
        return tell(context, installed, version, false);
    }
    let programs = Programs::of_this_host(args.prefix.as_deref());
    let programs = programs.map_err(|error| not_replaceable(&error))?;
    let unpacked = download(context, &release).await?;

    // Whoever goes away now finds it done later.
    let kinds = [
        SignalKind::interrupt(),
        SignalKind::hangup(),
        SignalKind::terminate(),
    ];
    let _held = kinds.map(signal);
    let replaced = replace(context, &programs, &unpacked, [installed, version]).await;
    let failed = replaced.as_ref().err().map(|error| FailedUpgrade {
        version: version.to_string(),
        reason: error.message.clone(),
        at: now(),
    });
    if let Err(error) = programs.note(failed.as_ref()) {
        let note = format!("the audit log will not tell how this ended: {error}");
        context.printer.note(&note);
    }
    tell(context, installed, version, replaced?)
}

/// Puts new programs in the place of the installed ones, unless they do not run here. Returns
/// whether a daemon was restarted.
async fn replace(
    context: &Context,
    programs: &Programs,
    unpacked: &Unpacked,
    [installed, version]: [Version; 2],
) -> Result<bool, Error> {
    let failed = |message: String| Error::new(ErrorCode::UpgradeFailed, message);
    let kept = |reason| failed(format!("{reason}; {installed} was not replaced"));
    let unwritten = |error| kept(format!("cannot write the new programs: {error}"));
    let daemon = programs.stage(unpacked).map_err(unwritten)?;
    starts(&daemon, version)
        .await
        .map_err(|error| kept(error.to_string()))?;
    let was_started = systemd::is_started();
    programs.swap().map_err(unwritten)?;
    if was_started && !restart(context, programs).await {
        let put_back = programs.put_back();
        // It had its time, and visitors wait.
        systemd::kill();
        let outcome = match put_back {
            Err(error) => format!("cannot put {installed} back: {error}"),
            Ok(()) if restart(context, programs).await => format!("{installed} runs again"),
            Ok(()) => format!("neither does {installed}, which was put back"),
        };
        let message = format!("jacod {version} does not answer; {outcome}");
        return Err(failed(message));
    }
    Ok(was_started)
}

fn tell(
    context: &Context,
    previous: Version,
    version: Version,
    restarted: bool,
) -> Result<(), Failure> {
    let document = json!({
        "version": version.to_string(),
        "previous": previous.to_string(),
        "restarted": restarted,
    });
    context.printer.document(&document, |_| match restarted {
        _ if previous == version => format!("{version} is installed already\n"),
        true => format!("{version} runs in the place of {previous}\n"),
        false => format!("{version} is installed; it runs from the next start of jacod\n"),
    })
}

fn not_replaceable(error: &io::Error) -> Error {
    let message = match error.kind() {
        ErrorKind::PermissionDenied => "only root can replace the programs".to_owned(),
        ErrorKind::NotFound => "there is no jacod next to this program".to_owned(),
        ErrorKind::WouldBlock => "another upgrade is under way".to_owned(),
        _ => format!("cannot replace the programs: {error}"),
    };
    Error::new(ErrorCode::UpgradeFailed, message)
}

/// The programs of a release, which are known to be genuine.
async fn download(context: &Context, release: &Release) -> Result<Unpacked, Error> {
    let signed = SignedRelease::open(&release.url_of("")).await?;
    let file = release.file();
    let tarball = signed.download(context.printer, &file).await?;
    let unpacked = unpack(&tarball, &release.name);
    unpacked.map_err(|error| unverified(format!("{file} is damaged: {error}")))
}

/// A daemon that does not print the expected version.
#[derive(Debug, thiserror::Error)]
#[error("`jacod --version` of {expected} gives \"{output}\"")]
struct WrongVersion {
    expected: Version,
    output: String,
}

/// Whether a daemon can run on this host, and is the one that it should be.
async fn starts(daemon: &Path, version: Version) -> Result<(), WrongVersion> {
    let mut command = Command::new(daemon);
    let told = timeout(
        VERSION_TIMEOUT,
        command.arg("--version").kill_on_drop(true).output(),
    );
    let told = match told.await {
        Err(_) => "nothing".to_owned(),
        Ok(Err(error)) => error.to_string(),
        // The C library may be too old for it, and says so.
        Ok(Ok(Output { stdout, stderr, .. })) => {
            String::from_utf8_lossy(&[stdout, stderr].concat()).into_owned()
        }
    };
    if told.lines().next() == Some(&*format!("jacod {version}")) {
        Ok(())
    } else {
        Err(WrongVersion {
            expected: version,
            output: told.trim().to_owned(),
        })
    }
}

/// Has the service manager restart the daemon. Returns whether the program that is in place then
/// runs and answers.
async fn restart(context: &Context, programs: &Programs) -> bool {
    let before = systemd::daemon();
    if !systemd::restart() {
        return false;
    }
    let begin = Instant::now();
    while systemd::daemon() == before && begin.elapsed() < STOP_TIMEOUT {
        sleep(POLL_INTERVAL).await;
    }
    let client = local_client(&context.global);
    let answers = async {
        while client.ping().await.is_err() || !runs(programs) {
            sleep(POLL_INTERVAL).await;
        }
    };
    timeout(HEALTH_TIMEOUT, answers).await.is_ok()
}

/// False for a process whose program was replaced since, and for a unit that starts another one.
fn runs(programs: &Programs) -> bool {
    let program = fs::read_link(format!("/proc/{}/exe", systemd::daemon()));
    program.is_ok_and(|program| program == programs.daemon())
}
