//! The scripts for PostgreSQL, and the containers that run them.
//!
//! They use only the tools of the service's image. An upgrade works in `.jaco-upgrade` in the
//! volume, where each script leaves a file for the next:
//!
//! | script | image | leaves | meaning |
//! |---|---|---|---|
//! | `check.sh` | new | `wanted` | the volume has data of another version |
//! | `dump.sh` | old | `kept` | the dump is complete |
//! | `load.sh` | new | `ready` | the converted data has the same rows |
//! | `start.sh` | new | `switching`, `cleared` | the old data is being moved, or has been |
//!
//! Until `switching`, the old version can start, and then deletes the folder.

pub(crate) mod session;

use jaco_core::cluster::wal_archive::WalStream;
use jaco_core::manifest::extras::ConversionStep;
use jaco_core::node::containers::DesiredReplica;
use jaco_core::node::containers::postgres::{self, PostgresScript};
use jaco_core::ports::container_runtime::{ContainerRequest, ContainerRuntime, RuntimeError};
use jaco_core::ports::volume_copies::VolumeCheck;
use jaco_core::volumes::wal_archive::WalNote;
use jaco_core::volumes::wal_archive::pieces::WalRange;

const COMMON: &str = include_str!("common.sh");
const SERVER: &str = include_str!("server.sh");

/// The paths at which a replay finds its volume and its log.
const REPLAY_VOLUME: &str = "/jaco/volume";
pub(crate) const REPLAY_LOG: &str = "/jaco/log";

/// Runs the container's own command, after a subshell has kept the script's variables from it.
const HAND_OVER: &str = ")\n[ $? = 0 ] || exit 1\nshift 3\nexec \"$@\"\n";

/// Sets a container's entrypoint to the script of its replica, if there is one.
pub(crate) async fn add_script(
    runtime: &dyn ContainerRuntime,
    wanted: &DesiredReplica,
    request: &mut ContainerRequest,
) -> Result<(), RuntimeError> {
    let Some(script) = postgres::script(wanted) else {
        return Ok(());
    };
    let image = runtime.image_defaults(&request.spec.image).await?;

    if let Some(arguments) = postgres::arguments(wanted, script, &image) {
        let shell = ["/bin/sh", "-c", &source(script), "jaco"].map(str::to_owned);
        request.spec.entrypoint = Some(shell.into());
        request.spec.command = Some(arguments);
    }
    Ok(())
}

/// Returns the container that replays a range of a stream.
pub(crate) fn replay(
    image: String,
    note: &WalNote,
    stream: &WalStream,
    range: &WalRange,
) -> VolumeCheck {
    let command = [
        "/bin/sh",
        "-c",
        &[COMMON, include_str!("replay.sh")].concat(),
        "jaco",
        REPLAY_VOLUME,
        &note.folder,
        REPLAY_LOG,
        include_str!("fetch.sh"),
        &range.last_record_end().to_string(),
        &stream.segment_bytes.to_string(),
    ];
    VolumeCheck {
        image,
        command: command.map(str::to_owned).into(),
        user: note.server.user.clone(),
        // Every user of the host can read the arguments of a process.
        environment: [("JACO_SETTINGS".to_owned(), note.settings.clone())].into(),
        mounts: vec![(REPLAY_VOLUME.to_owned(), None)],
        uses_prepared_tree: false,
    }
}

fn source(script: PostgresScript) -> String {
    match script {
        PostgresScript::Start => ["(\n", COMMON, include_str!("start.sh"), HAND_OVER].concat(),
        PostgresScript::Convert(step) => {
            let own = match step {
                ConversionStep::Check => include_str!("check.sh"),
                ConversionStep::Dump => include_str!("dump.sh"),
                ConversionStep::Load => include_str!("load.sh"),
            };
            [COMMON, SERVER, own].concat()
        }
    }
}
