//! Settings that need a kernel, disk or engine that test machines may lack.

use jaco_core::manifest::{Bundle, parse};
use jaco_core::node::containers;
use jaco_testkit::builders::Cluster;

use super::*;

#[test]
fn tuning_of_a_compose_file_reaches_the_engine() {
    let compose = "
        services:
          web:
            image: web
            cpu_rt_period: 1s
            cpu_rt_runtime: 400
            storage_opt: {size: 1G}
            networks: {default: {interface_name: front0}}
            blkio_config:
              weight: 300
              weight_device: [{path: /dev/a, weight: 400}]
              device_read_bps: [{path: /dev/a, rate: 1k}]
              device_write_bps: [{path: /dev/a, rate: 2}]
              device_read_iops: [{path: /dev/a, rate: 3}]
              device_write_iops: [{path: /dev/a, rate: 4}]";
    let bundle = Bundle {
        jaco: "deployment: shop".to_owned(),
        compose: compose.to_owned(),
        ..Bundle::default()
    };
    let mut cluster = Cluster::of(1);
    cluster.deploy(parse(&bundle).unwrap()).unwrap();
    cluster.settle();
    let desired = containers::desired(&cluster.state, &"n1".into());
    let id = desired.keys().next().unwrap();
    let request = containers::request(&"c".into(), &desired, id, &Default::default()).unwrap();
    let body = converted(&request, NEW).unwrap();
    let rate = |rate: u64| json!([{"Path": "/dev/a", "Rate": rate}]);
    let expected = json!({
        "CpuRealtimePeriod": 1_000_000,
        "CpuRealtimeRuntime": 400,
        "StorageOpt": {"size": "1G"},
        "BlkioWeight": 300,
        "BlkioWeightDevice": [{"Path": "/dev/a", "Weight": 400}],
        "BlkioDeviceReadBps": rate(1_024),
        "BlkioDeviceWriteBps": rate(2),
        "BlkioDeviceReadIOps": rate(3),
        "BlkioDeviceWriteIOps": rate(4),
    });
    assert_contains(&body["HostConfig"], &expected, "");
    let endpoint = &body["NetworkingConfig"]["EndpointsConfig"][network_mode(&request.network)];
    assert_eq!(
        endpoint["DriverOpts"]["com.docker.network.endpoint.ifname"],
        "front0"
    );
}
