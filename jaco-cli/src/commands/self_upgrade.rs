//! `jaco cluster self-upgrade`: replaces this host's binaries with those of a signed release. See
//! `docs/operations/upgrades.md`.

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

use crate::args::SelfUpgrade;
use crate::clock::now;
use crate::connection::local_client;
use crate::installation::{Installation, Unpacked, unpack};
use crate::releases::{SignedRelease, unverified};
use crate::{Context, Failure, systemd};

/// Maximum time to wait for `jacod --version`.
const VERSION_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum time to wait for a restarted daemon to respond.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum time to wait for the daemon to stop. The service manager kills it before this expires.
const STOP_TIMEOUT: Duration = Duration::from_secs(100);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) async fn run(context: &Context, args: &SelfUpgrade) -> Result<(), Failure> {
    let release = Release::at(&args.url)?;
    let installed: Version = env!("CARGO_PKG_VERSION").parse()?;
    release.admit(installed, architecture(std::env::consts::ARCH))?;
    release.follows(installed)?;

    let version = release.version;
    if version == installed {
        return print_result(context, installed, version, false);
    }

    let programs = Installation::of_this_host(args.prefix.as_deref())
        .map_err(|error| not_replaceable(&error))?;
    let unpacked = download(context, &release).await?;

    // Ignore these signals from here on, so that the upgrade finishes even if the user disconnects.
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
        let note = format!("could not record the result for the audit log: {error}");
        context.printer.note(&note);
    }
    print_result(context, installed, version, replaced?)
}

/// Replaces the installed binaries, and restores them if the new daemon does not work. Returns true
/// if the daemon was restarted.
async fn replace(
    context: &Context,
    programs: &Installation,
    unpacked: &Unpacked,
    [installed, version]: [Version; 2],
) -> Result<bool, Error> {
    let failed = |message: String| Error::new(ErrorCode::UpgradeFailed, message);
    let not_replaced = |reason| failed(format!("{reason}; {installed} was not replaced"));
    let write_error = |error| not_replaced(format!("cannot write the new binaries: {error}"));

    let daemon = programs.stage(unpacked).map_err(write_error)?;
    check_version(&daemon, version)
        .await
        .map_err(|error| not_replaced(error.to_string()))?;

    let was_started = systemd::is_started();
    programs.swap().map_err(write_error)?;
    if was_started && !restart(context, programs).await {
        let restore_previous = programs.restore_previous();
        // Do not wait for a graceful stop: the daemon is unresponsive and clients are waiting.
        systemd::kill();
        let outcome = match restore_previous {
            Err(error) => format!("cannot restore {installed}: {error}"),
            Ok(()) if restart(context, programs).await => {
                format!("{installed} was restored and is running")
            }
            Ok(()) => format!("{installed} was restored, but does not respond either"),
        };
        let message = format!("jacod {version} does not respond; {outcome}");
        return Err(failed(message));
    }
    Ok(was_started)
}

fn print_result(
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
        _ if previous == version => format!("{version} is already installed\n"),
        true => format!("upgraded {previous} to {version}\n"),
        false => format!("{version} is installed; restart jacod to run it\n"),
    })
}

fn not_replaceable(error: &io::Error) -> Error {
    let message = match error.kind() {
        ErrorKind::PermissionDenied => "only root can replace the binaries".to_owned(),
        ErrorKind::NotFound => "cannot find jacod next to this binary".to_owned(),
        ErrorKind::WouldBlock => "another upgrade is in progress".to_owned(),
        _ => format!("cannot replace the binaries: {error}"),
    };
    Error::new(ErrorCode::UpgradeFailed, message)
}

/// Downloads, verifies and unpacks the binaries of a release.
async fn download(context: &Context, release: &Release) -> Result<Unpacked, Error> {
    let signed = SignedRelease::open(context, &release.url_of("")).await?;
    let file = release.file();
    let tarball = signed.download(context, &file).await?;
    let unpacked = unpack(&tarball, &release.name);
    unpacked.map_err(|error| unverified(format!("{file} is corrupt: {error}")))
}

/// The error when a new daemon does not print the expected version.
#[derive(Debug, thiserror::Error)]
#[error("expected `jacod --version` to print {expected}, got \"{output}\"")]
struct WrongVersion {
    expected: Version,
    output: String,
}

/// Checks that `daemon` runs on this host and reports `version`.
async fn check_version(daemon: &Path, version: Version) -> Result<(), WrongVersion> {
    let mut command = Command::new(daemon);
    let output = timeout(
        VERSION_TIMEOUT,
        command.arg("--version").kill_on_drop(true).output(),
    );
    let output = match output.await {
        Err(_) => "nothing".to_owned(),
        Ok(Err(error)) => error.to_string(),
        // Include stderr, which has the error if the C library is too old.
        Ok(Ok(Output { stdout, stderr, .. })) => {
            String::from_utf8_lossy_owned([stdout, stderr].concat())
        }
    };

    if output.lines().next() == Some(&*format!("jacod {version}")) {
        Ok(())
    } else {
        Err(WrongVersion {
            expected: version,
            output: output.trim().to_owned(),
        })
    }
}

/// Restarts the daemon through the service manager. Returns true if the installed binary is then
/// running and responding.
async fn restart(context: &Context, programs: &Installation) -> bool {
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
        while client.ping().await.is_err() || !runs_installed_binary(programs) {
            sleep(POLL_INTERVAL).await;
        }
    };
    timeout(HEALTH_TIMEOUT, answers).await.is_ok()
}

/// Returns true if the daemon runs the installed binary. Returns false if its binary was replaced
/// since it started, or if the unit starts a different one.
fn runs_installed_binary(programs: &Installation) -> bool {
    let program = fs::read_link(format!("/proc/{}/exe", systemd::daemon()));
    program.is_ok_and(|program| program == programs.daemon())
}
