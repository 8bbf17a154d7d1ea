//! Converts container requests into the engine's types.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use bollard::models::{
    ContainerCreateBody, DeviceMapping, DeviceRequest, EndpointIpamConfig, EndpointSettings,
    HealthConfig, HostConfig, HostConfigCgroupnsModeEnum, HostConfigLogConfig, NetworkingConfig,
    ResourcesBlkioWeightDevice, ResourcesUlimits, RestartPolicy, RestartPolicyNameEnum,
    ThrottleDevice,
};
use jaco_core::manifest::spec::{
    ContainerSpec, Device, GpuRequest, Healthcheck, Limits, Logging, Tuning, Ulimit,
};
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::{ContainerNetwork, ContainerRequest, Endpoint};

use super::mounts::Mounts;

/// Builds the body of a create call. It includes only the first endpoint, since API 1.41 accepts
/// only one; the others are connected before the start.
pub(super) fn create_body(
    request: &ContainerRequest,
    mounts: Mounts,
) -> Result<ContainerCreateBody, RuntimeError> {
    let spec = &request.spec;
    Ok(ContainerCreateBody {
        image: Some(spec.image.clone()),
        cmd: spec.command.clone(),
        entrypoint: spec.entrypoint.clone(),
        env: Some(environment(&spec.environment)),
        labels: Some(map(&request.labels)),
        healthcheck: spec.healthcheck.as_ref().map(|check| HealthConfig {
            start_interval: spec.start_interval.map(nanoseconds),
            ..healthcheck(check)
        }),
        hostname: spec.hostname.clone(),
        domainname: spec.domainname.clone(),
        user: spec.user.clone(),
        working_dir: spec.working_dir.clone(),
        tty: Some(spec.tty),
        open_stdin: Some(spec.stdin_open),
        // Close the container's stdin when the attached caller's input ends.
        stdin_once: Some(request.is_attached),
        stop_signal: spec.stop_signal.clone(),
        stop_timeout: spec.stop_grace_period.map(whole_seconds),
        host_config: Some(host_config(request, mounts)?),
        networking_config: networking(request),
        ..Default::default()
    })
}

fn host_config(request: &ContainerRequest, mounts: Mounts) -> Result<HostConfig, RuntimeError> {
    let spec = &request.spec;
    let config = HostConfig {
        mounts: some(mounts.strict),
        binds: some(mounts.binds),
        tmpfs: Some(mounts.tmpfs).filter(|tmpfs| !tmpfs.is_empty()),
        network_mode: Some(network_mode(&request.network)),
        restart_policy: Some(never_restart()),
        annotations: Some(map(&spec.annotations)).filter(|all| !all.is_empty()),
        log_config: spec.logging.as_ref().map(logging),
        extra_hosts: some(spec.extra_hosts.clone()),
        dns: some(spec.dns.clone()),
        dns_search: some(spec.dns_search.clone()),
        dns_options: some(spec.dns_opt.clone()),
        init: spec.init,
        runtime: spec.runtime.clone(),
        ..Default::default()
    };
    let config = with_tuning(with_namespaces(config, spec)?, &spec.tuning);
    Ok(with_limits(with_privileges(config, spec), &spec.limits))
}

fn with_privileges(config: HostConfig, spec: &ContainerSpec) -> HostConfig {
    HostConfig {
        cap_add: some(spec.cap_add.clone()),
        cap_drop: some(spec.cap_drop.clone()),
        group_add: some(spec.group_add.clone()),
        privileged: Some(spec.privileged),
        security_opt: some(spec.security_opt.clone()),
        readonly_rootfs: Some(spec.read_only),
        sysctls: Some(map(&spec.sysctls)).filter(|all| !all.is_empty()),
        ulimits: some(spec.ulimits.iter().map(ulimit).collect()),
        devices: some(spec.devices.iter().map(device).collect()),
        device_requests: some(spec.gpus.iter().map(gpu).collect()),
        ..config
    }
}

fn with_namespaces(config: HostConfig, spec: &ContainerSpec) -> Result<HostConfig, RuntimeError> {
    Ok(HostConfig {
        ipc_mode: spec.ipc.clone(),
        pid_mode: spec.pid.clone(),
        uts_mode: spec.uts.clone(),
        userns_mode: spec.userns_mode.clone(),
        cgroupns_mode: spec.cgroup.as_deref().map(cgroup_mode).transpose()?,
        cgroup_parent: spec.cgroup_parent.clone(),
        shm_size: spec.shm_size.map(signed),
        ..config
    })
}

fn with_limits(config: HostConfig, limits: &Limits) -> HostConfig {
    HostConfig {
        nano_cpus: limits
            .cpu_millis
            .map(|millis| signed(millis.saturating_mul(1_000_000))),
        memory: limits.memory_bytes.map(signed),
        memory_reservation: limits.memory_reservation_bytes.map(signed),
        pids_limit: limits.pids,
        cpu_shares: limits.cpu_shares.map(signed),
        cpuset_cpus: limits.cpuset.clone(),
        ..config
    }
}

fn with_tuning(config: HostConfig, tuning: &Tuning) -> HostConfig {
    let block_io = &tuning.blkio_config;
    let rates = |rates: &BTreeMap<String, u64>| {
        let devices = rates.iter().map(|(path, rate)| ThrottleDevice {
            path: Some(path.clone()),
            rate: Some(signed(*rate)),
        });
        some(devices.collect())
    };
    let weights = block_io
        .weight_device
        .iter()
        .map(|(path, weight)| ResourcesBlkioWeightDevice {
            path: Some(path.clone()),
            weight: Some((*weight).into()),
        });
    HostConfig {
        cpu_period: tuning.cpu_period,
        cpu_quota: tuning.cpu_quota,
        cpu_realtime_period: tuning.cpu_rt_period,
        cpu_realtime_runtime: tuning.cpu_rt_runtime,
        memory_swap: tuning.memswap_limit,
        memory_swappiness: tuning.mem_swappiness,
        oom_kill_disable: tuning.oom_kill_disable.then_some(true),
        oom_score_adj: tuning.oom_score_adj,
        blkio_weight: block_io.weight,
        blkio_weight_device: some(weights.collect()),
        blkio_device_read_bps: rates(&block_io.device_read_bps),
        blkio_device_write_bps: rates(&block_io.device_write_bps),
        blkio_device_read_iops: rates(&block_io.device_read_iops),
        blkio_device_write_iops: rates(&block_io.device_write_iops),
        device_cgroup_rules: some(tuning.device_cgroup_rules.clone()),
        storage_opt: Some(map(&tuning.storage_opt)).filter(|all| !all.is_empty()),
        ..config
    }
}

/// Disables the engine's restart policy, because the scheduler handles restarts.
fn never_restart() -> RestartPolicy {
    RestartPolicy {
        name: Some(RestartPolicyNameEnum::NO),
        maximum_retry_count: None,
    }
}

fn network_mode(network: &ContainerNetwork) -> String {
    match network {
        ContainerNetwork::Endpoints(endpoints) => endpoints
            .first()
            .map_or_else(|| "none".to_owned(), |first| first.network.clone()),
        ContainerNetwork::None => "none".to_owned(),
        ContainerNetwork::Host => "host".to_owned(),
        ContainerNetwork::SharedWith(other) => format!("container:{other}"),
    }
}

fn networking(request: &ContainerRequest) -> Option<NetworkingConfig> {
    let ContainerNetwork::Endpoints(endpoints) = &request.network else {
        return None;
    };
    let first = endpoints.first()?;
    let endpoints = HashMap::from([(first.network.clone(), endpoint(first, &request.spec))]);
    Some(NetworkingConfig {
        endpoints_config: Some(endpoints),
    })
}

/// Converts a network attachment with a fixed address.
pub(super) fn endpoint(endpoint: &Endpoint, spec: &ContainerSpec) -> EndpointSettings {
    const INTERFACE_NAME: &str = "com.docker.network.endpoint.ifname";
    let name = spec.tuning.interface_names.get(&endpoint.network);
    EndpointSettings {
        driver_opts: name.map(|name| HashMap::from([(INTERFACE_NAME.to_owned(), name.clone())])),
        ipam_config: Some(EndpointIpamConfig {
            ipv4_address: Some(endpoint.address.to_string()),
            ..Default::default()
        }),
        ..Default::default()
    }
}

fn healthcheck(check: &Healthcheck) -> HealthConfig {
    match check {
        Healthcheck::Disabled => HealthConfig {
            test: Some(vec!["NONE".to_owned()]),
            ..Default::default()
        },
        Healthcheck::Test {
            test,
            interval,
            timeout,
            start_period,
            retries,
        } => HealthConfig {
            test: Some(test.clone()),
            interval: interval.map(nanoseconds),
            timeout: timeout.map(nanoseconds),
            start_period: start_period.map(nanoseconds),
            retries: retries.map(i64::from),
            ..Default::default()
        },
    }
}

fn logging(logging: &Logging) -> HostConfigLogConfig {
    HostConfigLogConfig {
        typ: logging.driver.clone(),
        config: Some(map(&logging.options)),
    }
}

fn ulimit((name, limit): (&String, &Ulimit)) -> ResourcesUlimits {
    ResourcesUlimits {
        name: Some(name.clone()),
        soft: Some(limit.soft),
        hard: Some(limit.hard),
    }
}

fn device(device: &Device) -> DeviceMapping {
    DeviceMapping {
        path_on_host: Some(device.host.clone()),
        path_in_container: Some(device.container.clone()),
        cgroup_permissions: Some(device.permissions.clone()),
    }
}

fn gpu(request: &GpuRequest) -> DeviceRequest {
    // In compose, omitting both count and IDs means all devices; to the engine it would mean none.
    let all = request.device_ids.is_empty().then_some(-1);
    DeviceRequest {
        driver: request.driver.clone(),
        count: request.count.or(all),
        device_ids: some(request.device_ids.clone()),
        capabilities: Some(vec![if request.capabilities.is_empty() {
            vec!["gpu".to_owned()]
        } else {
            request.capabilities.clone()
        }]),
        options: Some(map(&request.options)),
    }
}

fn cgroup_mode(text: &str) -> Result<HostConfigCgroupnsModeEnum, RuntimeError> {
    text.parse()
        .map_err(|_| RuntimeError::Refused(format!("unknown cgroup mode {text:?}")))
}

/// Formats environment variables as `KEY=value` strings.
pub(super) fn environment(variables: &BTreeMap<String, String>) -> Vec<String> {
    let pairs = variables.iter();
    pairs.map(|(key, value)| format!("{key}={value}")).collect()
}

/// Converts an ordered map to the hash map that bollard requires.
pub(super) fn map(ordered: &BTreeMap<String, String>) -> HashMap<String, String> {
    ordered.clone().into_iter().collect()
}

/// Converts an empty list to `None`, because the engine treats some empty lists as an override.
fn some<T>(list: Vec<T>) -> Option<Vec<T>> {
    Some(list).filter(|list| !list.is_empty())
}

fn signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

fn nanoseconds(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)
}

/// Converts a duration to seconds, rounding up so that a grace period is never shortened.
fn whole_seconds(duration: Duration) -> i64 {
    signed(duration.as_secs() + u64::from(duration.subsec_nanos() > 0))
}

#[cfg(test)]
mod tests;
