//! Decodes `backup`, `standby`, `promote_after` and `volumes` of `jaco.yaml`.

use std::collections::BTreeMap;
use std::time::Duration;

use super::paths::is_same_path;
use super::read::schedule::schedule;
use super::read::{
    Fields, Located, View, boolean, bytes, duration, integer, list, located, map, non_empty,
};
use super::schedule::{Concurrency, Schedule};
use super::spec::DeploymentSpec;
use super::volume_policy::{
    BackupPolicy, DEFAULT_PAUSE, DEFAULT_STANDBY, DEFAULT_WAL_WINDOW, MAX_COPIED_VOLUMES,
    VolumePolicy,
};
use super::yaml::scalar::parse_bool;
use crate::values::id::ServiceName;
use crate::values::time::format_duration;
use crate::volume_policy::COMMAND_TIMEOUT;

const DEFAULT_SCHEDULE: &str = "30 3 * * *";
const DEFAULT_KEEP: u32 = 14;
const MAX_KEEP: i64 = 1_000;
const DEFAULT_TEST_EVERY: Duration = Duration::from_secs(86_400);
const MIN_STANDBY: Duration = Duration::from_secs(5);
/// Shorter times would stop a service during an ordinary election.
const MIN_PROMOTE_AFTER: Duration = Duration::from_secs(15);
const MIN_WAL_WINDOW: Duration = Duration::from_secs(3_600);
const MAX_DURATION: Duration = Duration::from_secs(366 * 86_400);
/// Minimum rate limit, in bytes per second.
const MIN_RATE: u64 = 64 << 10;

/// The decoded keys.
#[derive(Default)]
pub(crate) struct VolumeSettings {
    /// The policy of volumes that have no entry.
    default: VolumePolicy,
    /// The position of the top-level `backup`, unless that is missing or off.
    pub(crate) backup: Option<Located<()>>,
    pub(crate) entries: BTreeMap<String, Located<VolumePolicy>>,
    /// The `backup.timeout` of the entries that set one.
    timeouts: BTreeMap<String, Duration>,
}

impl VolumeSettings {
    pub(crate) fn decode(fields: &mut Fields<'_>) -> Self {
        let (default, _) = policy(fields, &implied(), false);
        let decoded = fields.take_or_default("volumes", |view| {
            map(located(|view| entry(view, &default)))(view.at_most(MAX_COPIED_VOLUMES)?)
        });

        let backup = fields
            .view
            .node
            .get("backup")
            .filter(|_| default.backup.is_some());
        let mut settings = Self {
            backup: backup.map(|node| Located {
                value: (),
                at: node.at,
                path: "backup".to_owned(),
            }),
            default,
            ..Self::default()
        };
        for (name, Located { value, at, path }) in decoded {
            let (value, timeout) = value;
            settings
                .timeouts
                .extend(timeout.map(|timeout| (name.clone(), timeout)));
            settings.entries.insert(name, Located { value, at, path });
        }
        settings
    }

    /// Stores the timeout of each volume's commands with the services that mount it.
    pub(crate) fn store_timeouts(&self, spec: &mut DeploymentSpec) {
        for (name, timeout) in &self.timeouts {
            for service in spec.services.values_mut() {
                let key = service.volume_keys().find(|key| is_same_path(key, name));
                if let Some(key) = key.map(str::to_owned) {
                    service.backup_timeouts.insert(key, *timeout);
                }
            }
        }
    }

    /// Stores the policies. An entry for a volume without a name applies once a node reports it.
    pub(crate) fn store_policies(&self, spec: &mut DeploymentSpec) {
        spec.default_policy = self.default.clone();

        for (name, entry) in &self.entries {
            let key = spec.volumes.keys().find(|key| is_same_path(key, name));
            spec.policies
                .insert(key.unwrap_or(name).clone(), entry.value.clone());
        }
    }
}

/// Returns the protection that a volume gets without any key.
fn implied() -> VolumePolicy {
    VolumePolicy {
        backup: Some(BackupPolicy {
            is_implied: true,
            ..daily()
        }),
        standby: Some(DEFAULT_STANDBY),
        is_standby_implied: true,
        is_synchronous: false,
        promote_after: None,
        pause: Some(DEFAULT_PAUSE),
    }
}

fn daily() -> BackupPolicy {
    BackupPolicy {
        schedule: Schedule {
            cron: DEFAULT_SCHEDULE.to_owned(),
            timezone: "UTC".to_owned(),
            concurrency: Concurrency::default(),
            timeout: None,
        },
        is_implied: false,
        on_update: None,
        keep: DEFAULT_KEEP,
        test_every: DEFAULT_TEST_EVERY,
        rate_limit: None,
        wal: Some(DEFAULT_WAL_WINDOW),
        service: None,
        before: Vec::new(),
        after: Vec::new(),
        check: Vec::new(),
    }
}

/// Decodes the policy of one volume, and the timeout of its commands.
fn entry(view: View<'_>, default: &VolumePolicy) -> Option<(VolumePolicy, Option<Duration>)> {
    let mut fields = view.fields()?;
    let (mut policy, timeout) = policy(&mut fields, default, true);
    let pause = fields.take("pause", or_off(at_least(Duration::from_secs(1))));
    policy.pause = pause.unwrap_or(policy.pause);

    fields.close_without_extensions();
    Some((policy, timeout))
}

/// Decodes the keys that both the deployment and one volume can have. Also returns the timeout of
/// the backup's commands.
fn policy(
    fields: &mut Fields<'_>,
    inherited: &VolumePolicy,
    is_of_volume: bool,
) -> (VolumePolicy, Option<Duration>) {
    let mut policy = inherited.clone();
    let mut timeout = None;

    let own = or_off(|view| backup(view, inherited.backup.as_ref(), is_of_volume));
    if let Some(own) = fields.take("backup", own) {
        timeout = own.as_ref().and_then(|(_, timeout)| *timeout);
        policy.backup = own.map(|(backup, _)| backup);
    }
    let standby = fields.take("standby", |view| match view.node.as_text() {
        Some("sync") if is_of_volume => Some((None, true)),
        Some("sync") => {
            view.invalid("`standby: sync` belongs to one volume: move it below volumes")
        }
        _ => Some((or_off(at_least(MIN_STANDBY))(view)?, false)),
    });
    if let Some(standby) = standby {
        (policy.standby, policy.is_synchronous) = standby;
        policy.is_standby_implied = false;
    }

    let is_off = policy.standby.is_none() && !policy.is_standby_implied;
    let after = fields.take("promote_after", |view| {
        let after = or_off(at_least(MIN_PROMOTE_AFTER))(view)?;
        if policy.is_synchronous && after.is_some() {
            return view.invalid("`standby: sync` takes over at once; remove promote_after");
        }
        if is_off && after.is_some() {
            return view.invalid("promote_after needs a standby copy, such as `standby: 5m`");
        }
        Some(after)
    });
    policy.promote_after = after.unwrap_or(policy.promote_after).filter(|_| !is_off);

    // Data that needs no backup needs no other copy either, unless a key asks for one.
    if policy.is_standby_implied {
        policy.is_standby_implied = policy.promote_after.is_none();
        policy.standby =
            (policy.backup.is_some() || policy.promote_after.is_some()).then_some(DEFAULT_STANDBY);
    }
    (policy, timeout)
}

/// Decodes a cron expression, or a mapping whose missing keys are inherited. Also returns the
/// timeout of its commands.
fn backup(
    view: View<'_>,
    inherited: Option<&BackupPolicy>,
    allows_commands: bool,
) -> Option<(BackupPolicy, Option<Duration>)> {
    let defaults = BackupPolicy {
        is_implied: false,
        ..inherited.cloned().unwrap_or_else(daily)
    };
    if view.node.as_text().is_some() {
        let schedule = backup_schedule(view)?;
        return Some((
            BackupPolicy {
                schedule,
                ..defaults
            },
            None,
        ));
    }
    let mut fields = view.fields()?;
    let schedule = fields.take("schedule", backup_schedule);
    let keep = fields.take("keep", integer(1, MAX_KEEP));
    let test_every = fields.take("test_every", at_least(Duration::from_secs(60)));
    let rate_limit = fields.take("rate_limit", rate);
    let wal = fields.take("wal", or_off(at_least(MIN_WAL_WINDOW)));
    let on_update = fields.take("on_update", |view| {
        if allows_commands {
            return view.invalid("on_update covers all volumes: move it to the top-level backup");
        }
        boolean(view)
    });
    let misplaced = |view: View<'_>| {
        let message = format!(
            "{} belongs to one volume: move it below volumes",
            view.name()
        );
        (!allows_commands).then(|| view.invalid::<()>(message));
    };
    let service = fields.take("service", |it| {
        misplaced(it);
        non_empty(it)
    });
    let [before, after, check] = ["before", "after", "check"].map(|key| {
        fields.take_or_default(key, |it| {
            misplaced(it);
            command(it)
        })
    });
    let timeout = fields.take("timeout", |view| {
        misplaced(view);
        match duration(view)? {
            time if !time.is_zero() && time <= COMMAND_TIMEOUT => Some(time),
            _ => view.expected(&format!(
                "a duration of up to {}",
                format_duration(COMMAND_TIMEOUT)
            )),
        }
    });
    fields.close_without_extensions();

    let keep = keep.and_then(|it| u32::try_from(it).ok());
    let policy = BackupPolicy {
        schedule: schedule.unwrap_or(defaults.schedule),
        is_implied: false,
        on_update: on_update.or(defaults.on_update),
        keep: keep.unwrap_or(defaults.keep),
        test_every: test_every.unwrap_or(defaults.test_every),
        rate_limit: rate_limit.or(defaults.rate_limit),
        wal: wal.unwrap_or(defaults.wal),
        service: service.map(ServiceName::new),
        before,
        after,
        check,
    };
    Some((policy, timeout))
}

fn backup_schedule(view: View<'_>) -> Option<Schedule> {
    if view.node.get("concurrency").is_some() {
        return view.invalid("backups of a volume never overlap; remove concurrency");
    }
    schedule(view)
}

/// Decodes a list of arguments, or a line for `sh`.
pub(super) fn command(view: View<'_>) -> Option<Vec<String>> {
    match view.node.as_text() {
        Some(_) => Some(vec!["sh".to_owned(), "-c".to_owned(), non_empty(view)?]),
        None => list(non_empty)(view),
    }
}

fn rate(view: View<'_>) -> Option<u64> {
    match bytes(view)? {
        rate @ MIN_RATE.. => Some(rate),
        _ => view.expected("at least 64k bytes per second"),
    }
}

pub(super) fn at_least(min: Duration) -> impl Fn(View<'_>) -> Option<Duration> {
    move |view| match duration(view)? {
        time if (min..=MAX_DURATION).contains(&time) => Some(time),
        _ => view.expected(&format!("between {} and a year", format_duration(min))),
    }
}

/// Wraps a decoder so that it also accepts `off`, as `Some(None)`.
fn or_off<T>(decode: impl Fn(View<'_>) -> Option<T>) -> impl Fn(View<'_>) -> Option<Option<T>> {
    move |view| match view.node.as_text().and_then(parse_bool) {
        Some(false) => Some(None),
        _ => decode(view).map(Some),
    }
}
