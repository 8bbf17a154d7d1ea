//! Chooses the script that a container of PostgreSQL runs, and its arguments.
//!
//! The official image reads `POSTGRES_PASSWORD` only when it creates the data, and does not convert
//! the data of another version. A script before its entrypoint does what is missing. It runs in the
//! service's own container, so it is the only writer of the data. The spec hash is unchanged.

use std::net::Ipv4Addr;

use super::DesiredReplica;
use crate::cluster::engine::ImageDefaults;
use crate::cluster::sync_pair::{LogPosition, StandbyData};
use crate::manifest::extras::ConversionStep;
use crate::manifest::postgres::{OLD_POSTGRES_DATA, is_postgres_command};
use crate::manifest::spec::{ContainerSpec, ServiceKind};

/// A script for the image of PostgreSQL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PostgresScript {
    /// Prepares the data, and then runs the container's own command.
    Start,
    /// Does the same for a standby, whose data comes from the primary.
    Follow,
    Convert(ConversionStep),
}

/// Returns the script of a replica, if its image turns out to be that of PostgreSQL.
pub fn script(wanted: &DesiredReplica) -> Option<PostgresScript> {
    let service = wanted.service()?;
    if wanted.replica.service.is_one_off() {
        let [step] = &service.pre_start[..] else {
            return None;
        };
        return step.conversion.map(PostgresScript::Convert);
    }

    if wanted.as_standby().is_some() {
        return Some(PostgresScript::Follow);
    }

    let container = &service.container;
    let is_server = if container.postgres_mount().is_some() {
        let spec = wanted.deployment.spec_of(&wanted.replica);
        spec.postgres_data(service).is_some()
    } else {
        container.has_postgres_password() && service.kind == ServiceKind::Service
    };
    is_server.then_some(PostgresScript::Start)
}

/// Returns the arguments of a replica's script, or `None` if the replica runs without it.
pub fn arguments(
    wanted: &DesiredReplica,
    script: PostgresScript,
    image: &ImageDefaults,
) -> Option<Vec<String>> {
    let container = &wanted.service()?.container;
    let mount = container.postgres_mount();
    let volume = mount.map_or(OLD_POSTGRES_DATA, |mount| {
        mount.target.trim_end_matches('/')
    });
    let mut arguments = vec![volume.to_owned()];

    let (entrypoint, command) = command_line(container, image);
    let has_own_arguments = container.entrypoint.is_none() && is_postgres_command(command);
    let program = has_own_arguments.then(|| usize::from(!command[0].starts_with('-')));

    if let PostgresScript::Convert(_) = script {
        let of_server = program.map_or(&[][..], |skipped| &command[skipped..]);
        arguments.extend_from_slice(of_server);
        return Some(arguments);
    }

    let is_official = ["PG_MAJOR", "PGDATA"]
        .iter()
        .all(|name| image.variables.contains(*name));
    if !is_official || entrypoint.is_empty() && command.is_empty() {
        return None;
    }

    let history = match wanted
        .as_standby()
        .and_then(|(_, pair)| pair.standby.as_ref())
    {
        Some(standby) => match standby.data {
            StandbyData::Absent | StandbyData::Unusable => "copy",
            StandbyData::Diverged => "rewind",
            StandbyData::Behind => "follow",
        },
        None if had_other_password(wanted, container) => "changed",
        None => "unchanged",
    };
    let skipped = program.map(|program| (entrypoint.len() + program).to_string());
    arguments.extend([
        history.to_owned(),
        skipped.unwrap_or_else(|| "-".to_owned()),
    ]);
    arguments.extend(entrypoint.iter().chain(command).cloned());

    // Without it, a former primary whose data has no checksums must be copied again.
    if has_own_arguments && wanted.deployment.pair_of(&wanted.replica).is_some() {
        arguments.extend(["-c", "wal_log_hints=on"].map(str::to_owned));
    }
    Some(arguments)
}

/// Returns the position that the data of a server must have reached.
pub fn required_position(wanted: &DesiredReplica) -> Option<LogPosition> {
    wanted.deployment.pair_of(&wanted.replica)?.1.reached
}

/// Returns the address at which a standby reaches its primary.
pub fn primary_address(wanted: &DesiredReplica) -> Option<Ipv4Addr> {
    let primary = wanted.as_standby()?.1.primary.as_ref()?;
    let mut networks = wanted.replica.addresses.keys();

    networks.find_map(|network| primary.addresses.get(network).copied())
}

/// Returns the entrypoint and the command as Docker combines them: a new entrypoint clears the
/// image's command.
fn command_line<'a>(
    container: &'a ContainerSpec,
    image: &'a ImageDefaults,
) -> (&'a [String], &'a [String]) {
    let command = container.command.as_deref().filter(|own| !own.is_empty());

    match container.entrypoint.as_deref() {
        None => (&image.entrypoint, command.unwrap_or(&image.command)),
        Some([only]) if only.is_empty() => (&[], command.unwrap_or_default()),
        Some(own) => (own, command.unwrap_or_default()),
    }
}

/// Returns true if data without a record of its password may have an earlier one. Otherwise a
/// person may have changed it with SQL, and the variable is outdated.
fn had_other_password(wanted: &DesiredReplica, container: &ContainerSpec) -> bool {
    let revisions = wanted.deployment.revisions.values();

    revisions
        .filter_map(|revision| revision.spec.services.get(&wanted.replica.service))
        .any(|earlier| earlier.container.has_other_postgres_password(container))
}
