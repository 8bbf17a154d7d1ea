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

pub(crate) mod pair;
pub(crate) mod psql;
pub(crate) mod session;

use jaco_core::cluster::sync_pair::STANDBY_PASSWORD;
use jaco_core::cluster::wal_archive::WalStream;
use jaco_core::manifest::extras::ConversionStep;
use jaco_core::node::containers::DesiredReplica;
use jaco_core::node::containers::postgres::{self, PostgresScript};
use jaco_core::ports::Sealer;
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
const HAND_OVER: &str = ")\nset -- $? \"$@\"\n[ $1 = 0 ] || exit $1\nshift 4\nexec \"$@\"\n";

/// Sets a container's entrypoint to the script of its replica, if there is one.
pub(crate) async fn add_script(
    runtime: &dyn ContainerRuntime,
    sealer: &dyn Sealer,
    wanted: &DesiredReplica,
    request: &mut ContainerRequest,
) -> Result<(), RuntimeError> {
    let Some(script) = postgres::script(wanted) else {
        return Ok(());
    };
    let image = runtime.image_defaults(&request.spec.image).await?;

    let arguments = postgres::arguments(wanted, script, &image);
    if script == PostgresScript::Follow {
        // Without the script, the image would create an empty database.
        let variables = standby_variables(sealer, wanted).filter(|_| arguments.is_some());
        request.spec.environment.extend(variables.ok_or_else(|| {
            let reason =
                "a standby needs an image with PG_MAJOR and PGDATA, and a network of its primary";
            RuntimeError::Refused(reason.to_owned())
        })?);
    } else if let Some(position) = postgres::required_position(wanted) {
        let position = format!("{} {}", position.system, position.offset);
        let environment = &mut request.spec.environment;
        environment.insert("JACO_REACHED".to_owned(), position);
    }

    if let Some(arguments) = arguments {
        let shell = ["/bin/sh", "-c", &source(script), "jaco"].map(str::to_owned);
        request.spec.entrypoint = Some(shell.into());
        request.spec.command = Some(arguments);
    }
    Ok(())
}

/// Returns the variables with which `upstream.sh` reaches the primary.
fn standby_variables(
    sealer: &dyn Sealer,
    wanted: &DesiredReplica,
) -> Option<[(String, String); 4]> {
    let (_, pair) = wanted.as_standby()?;
    let login = pair.login.as_ref()?;
    let password = sealer
        .open_text(STANDBY_PASSWORD, &login.password_sealed)
        .ok()?;

    let variables = [
        (
            "JACO_PRIMARY",
            postgres::primary_address(wanted)?.to_string(),
        ),
        ("JACO_PRIMARY_PORT", login.port.to_string()),
        ("JACO_STANDBY_NAME", pair.application_name()),
        ("JACO_STANDBY_PASSWORD", password.to_string()),
    ];
    Some(variables.map(|(name, value)| (name.to_owned(), value)))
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
        PostgresScript::Follow => {
            let own = concat!(
                include_str!("connect.sh"),
                include_str!("upstream.sh"),
                include_str!("follow.sh")
            );
            ["(\n", COMMON, own, HAND_OVER].concat()
        }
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
