//! Decodes `backup` and `volumes` of `jaco.yaml`.

use std::collections::BTreeMap;
use std::time::Duration;

use super::paths::is_same_path;
use super::read::schedule::schedule;
use super::read::{
    Fields, Located, View, boolean, bytes, duration, integer, list, located, map, non_empty,
};
use super::schedule::Schedule;
use super::spec::DeploymentSpec;
use super::volume_policy::{BackupPolicy, DEFAULT_PAUSE, MAX_COPIED_VOLUMES, VolumePolicy};
use super::yaml::scalar::parse_bool;
use crate::values::id::ServiceName;
use crate::values::time::format_duration;
use crate::volume_policy::COMMAND_TIMEOUT;

const DEFAULT_KEEP: u32 = 14;
const MAX_KEEP: i64 = 1_000;
const DEFAULT_TEST_EVERY: Duration = Duration::from_secs(86_400);
const MIN_STANDBY: Duration = Duration::from_secs(5);
/// Shorter times would stop a service during an ordinary election.
const MIN_PROMOTE_AFTER: Duration = Duration::from_secs(15);
const MAX_DURATION: Duration = Duration::from_secs(366 * 86_400);
/// Minimum rate limit, in bytes per second.
const MIN_RATE: u64 = 64 << 10;

/// The decoded `backup` and `volumes` keys.
#[derive(Default)]
pub(crate) struct VolumeSettings {
    /// The backups of volumes that have no entry.
    pub(crate) backup: Option<Located<BackupPolicy>>,
    pub(crate) entries: BTreeMap<String, Located<VolumePolicy>>,
    /// The `backup.timeout` of the entries that set one.
    timeouts: BTreeMap<String, Duration>,
    /// The value of `backup.on_update`.
    on_update: bool,
}

impl VolumeSettings {
    pub(crate) fn decode(fields: &mut Fields<'_>) -> Self {
        let backup = fields.take("backup", located(|view| Some(backup(view, None, false)?.0)));
        let inherited = backup.as_ref().map(|it| &it.value);
        let decoded = fields.take_or_default("volumes", |it| {
            map(located(|it| entry(it, inherited)))(it.at_most(MAX_COPIED_VOLUMES)?)
        });

        let on_update = fields
            .view
            .node
            .get("backup")
            .and_then(|backup| backup.get("on_update"));
        let mut settings = Self {
            backup,
            on_update: on_update.and_then(|node| parse_bool(node.as_text()?)) == Some(true),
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

    /// Stores `on_update` with the services that mount a volume with backups.
    pub(crate) fn store_on_update(&self, spec: &mut DeploymentSpec) {
        let has_backup = |key: &str| {
            spec.policies
                .get(key)
                .is_some_and(|policy| policy.backup.is_some())
        };

        for service in spec.services.values_mut() {
            if self.on_update && service.volume_keys().any(has_backup) {
                service.backup_on_update = true;
            }
        }
    }

    /// Returns the policy of each volume that has one, by key.
    pub(crate) fn policies(&self, spec: &DeploymentSpec) -> BTreeMap<String, VolumePolicy> {
        let copyable = spec
            .volumes
            .iter()
            .take(MAX_COPIED_VOLUMES)
            .filter(|(_, volume)| volume.is_plain());
        let policies = copyable.filter_map(|(key, _)| {
            let own = self.entries.iter().find(|(it, _)| is_same_path(key, it));
            let policy = match own {
                Some((_, entry)) => entry.value.clone(),
                None => VolumePolicy {
                    backup: Some(self.backup.as_ref()?.value.clone()),
                    pause: Some(DEFAULT_PAUSE),
                    ..VolumePolicy::default()
                },
            };
            Some((key.clone(), policy))
        });
        policies.collect()
    }
}

/// Decodes the policy of one volume, and the timeout of its commands.
fn entry(
    view: View<'_>,
    inherited: Option<&BackupPolicy>,
) -> Option<(VolumePolicy, Option<Duration>)> {
    let mut fields = view.fields()?;
    let own = fields.take("backup", or_off(|it| backup(it, inherited, true)));
    let pause = fields.take("pause", or_off(at_least(Duration::from_secs(1))));
    let (backup, timeout) = match own {
        Some(own) => own.unzip(),
        None => (inherited.cloned(), None),
    };
    let policy = VolumePolicy {
        backup,
        standby: fields.take("standby", at_least(MIN_STANDBY)),
        promote_after: fields.take("promote_after", |it| match view.node.get("standby") {
            Some(_) => at_least(MIN_PROMOTE_AFTER)(it),
            None => it.invalid("promote_after requires standby, such as `standby: 5m`"),
        }),
        pause: pause.unwrap_or(Some(DEFAULT_PAUSE)),
    };
    fields.close_without_extensions();
    Some((policy, timeout.flatten()))
}

/// Decodes a cron expression, or a mapping whose missing keys are inherited. Also returns the
/// timeout of its commands.
fn backup(
    view: View<'_>,
    inherited: Option<&BackupPolicy>,
    allows_commands: bool,
) -> Option<(BackupPolicy, Option<Duration>)> {
    let with_schedule = |schedule| BackupPolicy {
        schedule,
        keep: inherited.map_or(DEFAULT_KEEP, |it| it.keep),
        test_every: inherited.map_or(DEFAULT_TEST_EVERY, |it| it.test_every),
        rate_limit: inherited.and_then(|it| it.rate_limit),
        service: None,
        before: Vec::new(),
        after: Vec::new(),
        check: Vec::new(),
    };
    if view.node.as_text().is_some() {
        return Some((with_schedule(backup_schedule(view)?), None));
    }
    let mut fields = view.fields()?;
    let schedule = match inherited {
        Some(it) => (fields.take("schedule", backup_schedule)).or(Some(it.schedule.clone())),
        None => fields.require("schedule", backup_schedule),
    };
    let keep = fields.take("keep", integer(1, MAX_KEEP));
    let test_every = fields.take("test_every", at_least(Duration::from_secs(60)));
    let rate_limit = fields.take("rate_limit", rate);
    fields.take("on_update", |view| {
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
    let defaults = with_schedule(schedule?);
    let keep = keep.and_then(|it| u32::try_from(it).ok());
    let policy = BackupPolicy {
        keep: keep.unwrap_or(defaults.keep),
        test_every: test_every.unwrap_or(defaults.test_every),
        rate_limit: rate_limit.or(defaults.rate_limit),
        service: service.map(ServiceName::new),
        before,
        after,
        check,
        ..defaults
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
