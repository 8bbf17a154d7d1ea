//! Decodes the keys of a service that tune scheduling, memory and block devices.

use std::collections::BTreeMap;

use crate::read::{
    Fields, View, boolean, bytes, integer, key_values, list, non_empty, parse_duration, string,
};
use crate::spec::{BlockIo, Limits, Tuning};

/// Decodes the tuning keys. Combinations that Docker always rejects fail here, before a rollout.
pub(super) fn tuning(fields: &mut Fields<'_>, limits: &Limits) -> Tuning {
    let instead_of_cpus = |view: View<'_>| {
        let value = microseconds(view)?;
        if value > 0 && limits.cpu_millis.is_some_and(|millis| millis > 0) {
            return view.invalid(format!("{} conflicts with cpus; keep one", view.name()));
        }
        Some(value)
    };
    Tuning {
        cpu_period: fields.take("cpu_period", instead_of_cpus),
        cpu_quota: fields.take("cpu_quota", instead_of_cpus),
        cpu_rt_period: fields.take("cpu_rt_period", microseconds),
        cpu_rt_runtime: fields.take("cpu_rt_runtime", microseconds),
        memswap_limit: fields.take("memswap_limit", |view| memory_and_swap(view, limits)),
        mem_swappiness: fields.take("mem_swappiness", integer(0, 100)),
        oom_kill_disable: fields.take_or_default("oom_kill_disable", boolean),
        oom_score_adj: fields.take("oom_score_adj", integer(-1_000, 1_000)),
        blkio_config: fields.take_or_default("blkio_config", block_io),
        device_cgroup_rules: fields.take_or_default("device_cgroup_rules", list(device_rule)),
        storage_opt: fields.take_or_default("storage_opt", key_values),
        // Filled in once the network names are known.
        interface_names: BTreeMap::new(),
    }
}

/// Decodes a number of microseconds, or a duration.
fn microseconds(view: View<'_>) -> Option<i64> {
    let duration = view.node.as_text().and_then(parse_duration);
    duration
        .and_then(|duration| i64::try_from(duration.as_micros()).ok())
        .or_else(|| integer(-1, i64::MAX)(view))
}

fn memory_and_swap(view: View<'_>, limits: &Limits) -> Option<i64> {
    if view.node.as_text() == Some("-1") {
        return Some(-1);
    }
    let total = bytes(view).filter(|total| *total > 0)?;
    if limits.memory_bytes.is_none_or(|memory| memory > total) {
        let name = view.name();
        return view.invalid(format!(
            "{name} includes memory; set a mem_limit that is not larger"
        ));
    }
    Some(i64::try_from(total).unwrap_or(i64::MAX))
}

/// Decodes `TYPE MAJOR:MINOR ACCESS`.
fn device_rule(view: View<'_>) -> Option<String> {
    let rule = string(view)?;
    let is_number = |text: &str| text == "*" || text.parse::<u32>().is_ok();
    if let ["a" | "b" | "c", device, access] = rule.splitn(3, ' ').collect::<Vec<_>>()[..]
        && device
            .split_once(':')
            .is_some_and(|(major, minor)| is_number(major) && is_number(minor))
        && (1..=3).contains(&access.len())
        && access.chars().all(|letter| "rwm".contains(letter))
    {
        return Some(rule);
    }
    view.expected("a rule such as \"c 189:* rwm\"")
}

fn block_io(view: View<'_>) -> Option<BlockIo> {
    let weight = |view: View<'_>| u16::try_from(integer(10, 1_000)(view)?).ok();
    let mut fields = view.fields()?;
    let mut rates = |key| fields.take_or_default(key, |view| by_device(view, "rate", bytes));
    let block_io = BlockIo {
        device_read_bps: rates("device_read_bps"),
        device_write_bps: rates("device_write_bps"),
        device_read_iops: rates("device_read_iops"),
        device_write_iops: rates("device_write_iops"),
        weight: fields.take("weight", weight),
        weight_device: fields
            .take_or_default("weight_device", |it| by_device(it, "weight", weight)),
    };
    fields.close();
    Some(block_io)
}

/// Decodes a list of `{path, <key>}`.
fn by_device<T>(
    view: View<'_>,
    key: &'static str,
    decode: impl Fn(View<'_>) -> Option<T>,
) -> Option<BTreeMap<String, T>> {
    let pairs = list(|item| {
        let mut fields = item.fields()?;
        let pair = fields
            .require("path", non_empty)
            .zip(fields.require(key, &decode));
        fields.close();
        pair
    })(view)?;
    Some(pairs.into_iter().collect())
}
