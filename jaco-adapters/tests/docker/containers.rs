//! Tests what the Docker adapter's containers see from inside, on a real engine. Needs root.

use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use jaco_core::manifest::labels::CLUSTER_LABEL;
use jaco_core::manifest::spec::TreeShape;
use jaco_core::manifest::spec::{
    BindSource, ContainerSpec, Content, FileEntry, FileKind, FileTree, Healthcheck, Limits, Mount,
    MountSource, Ulimit, VolumeSpec,
};
use jaco_core::node::containers::VOLUMES_LABEL;
use jaco_core::ports::container_runtime::{
    ContainerNetwork, ContainerRequest, Endpoint, HealthStatus,
};
use jaco_core::ports::{BridgeNetworks, ContainerRuntime};
use jaco_testkit::bed::poll_until;
use jaco_testkit::contract::bridge_networks::{self, bridge};
use jaco_testkit::contract::container_runtime::request;

use crate::docker::support::{Fixture, seconds};

#[tokio::test(flavor = "multi_thread")]
async fn container_spec_is_visible_inside_container() {
    let fixture = Fixture::new("inside");
    files_have_their_content_mode_and_owner(&fixture).await;
    writable_files_are_copied(&fixture).await;
    all_mount_kinds_work(&fixture).await;
    endpoints_have_their_fixed_addresses(&fixture).await;
    host_network_is_shared(&fixture).await;
    process_limits_are_applied(&fixture).await;
    health_is_seen(&fixture, Some(check("true")), Some(HealthStatus::Healthy)).await;
    health_is_seen(
        &fixture,
        Some(check("false")),
        Some(HealthStatus::Unhealthy),
    )
    .await;
    health_is_seen(&fixture, Some(Healthcheck::Disabled), None).await;
    exposed_ports_come_from_the_image(&fixture).await;
    cached_inspection_ends_with_a_restart(&fixture).await;
    assert_cleaned_up(&fixture);
}

async fn exposed_ports_come_from_the_image(fixture: &Fixture) {
    fixture.bed.host(1).load_image("web:1").unwrap();
    for (image, expected) in [("web:1", &[80][..]), ("sleep:1", &[])] {
        let spec = ContainerSpec {
            image: fixture.bed.image(image),
            ..ContainerSpec::default()
        };
        let id = fixture.run("exposing", spec).await;
        let exposed = fixture.runtime.exposed_ports(&id).await.unwrap();
        assert_eq!(Vec::from_iter(exposed), expected);
        fixture.remove_all().await;
    }
}

/// A restart leaves the container listed as running, so only its events show the change.
async fn cached_inspection_ends_with_a_restart(fixture: &Fixture) {
    let runtime: &dyn ContainerRuntime = &fixture.runtime;
    let id = fixture.run("restarted", fixture.running()).await;
    let mut events = runtime.watch(&fixture.cluster).await.unwrap();
    let started_at = async || runtime.observe(&fixture.cluster).await.unwrap()[0].started_at;
    let before = started_at().await;
    fixture.bed.host(1).docker_text(&["restart", &id]).unwrap();
    events.changed().await.unwrap();
    assert!(started_at().await > before);
    fixture.remove_all().await;
}

async fn files_have_their_content_mode_and_owner(fixture: &Fixture) {
    let mut request = request(&fixture.world(), "files", &fixture.running());
    let secret = [file("", "key", 0o400, 1000)];
    let tree = [
        file("a.conf", "a", 0o444, 0),
        file("sub/deep/run", "b", 0o755, 0),
    ];
    request.spec.mounts = vec![
        files("/run/secrets/key", FileKind::Secret, &secret),
        files("/etc/app", FileKind::Bind, &tree),
    ];
    for (key, text) in [
        ("key", "s3cret"),
        ("a", "alpha"),
        ("b", "#!/bin/sh\necho ran\n"),
    ] {
        let bytes = text.as_bytes().to_vec();
        request.contents.insert(key.to_owned(), Content::of(bytes));
    }
    let runtime: &dyn ContainerRuntime = &fixture.runtime;
    let id = runtime.start(&request).await.unwrap();
    let script = "stat -c '%a %u %n' /run/secrets/key /etc/app/*; cat /run/secrets/key; echo; \
                  cat /etc/app/a.conf; echo; /etc/app/sub/deep/run";
    let expected = "400 1000 /run/secrets/key\n444 0 /etc/app/a.conf\n755 0 /etc/app/sub\n\
                    s3cret\nalpha\nran";
    assert_eq!(fixture.exec("files", script), expected);
    let read_only = fixture.exec("files", "echo x > /etc/app/new || echo refused");
    assert!(read_only.ends_with("refused"), "{read_only}");
    assert_eq!(fixture.replicas_with_files(), ["files"]);
    let folder = std::fs::metadata(fixture.files.path().join("files")).unwrap();
    assert_eq!(folder.permissions().mode() & 0o777, 0o700);

    // A rejected start must not delete the files of the running container.
    let mut other = request.clone();
    other.labels.insert("jaco.generation".into(), "2".into());
    let refused = runtime.start(&other).await.unwrap_err().to_string();
    assert!(refused.contains("in use"), "{refused}");
    assert_eq!(fixture.exec("files", "cat /run/secrets/key"), "s3cret");
    assert_eq!(fixture.replicas_with_files(), ["files"]);
    runtime.remove(&id).await.unwrap();
    assert!(fixture.replicas_with_files().is_empty());

    request.spec.mounts = vec![files(
        "/x",
        FileKind::Bind,
        &[file("../out", "a", 0o444, 0)],
    )];
    let refused = runtime.start(&request).await.unwrap_err().to_string();
    assert!(refused.contains("escapes its directory"), "{refused}");
    assert!(fixture.replicas_with_files().is_empty());
}

async fn writable_files_are_copied(fixture: &Fixture) {
    let mut request = request(&fixture.world(), "copies", &fixture.running());
    let tree = [
        file("a.conf", "a", 0o640, 0),
        file("sub/deep/run", "b", 0o755, 0),
    ];
    // The copy hides the image's files at that path, and is writable despite `read_only`.
    request.spec.mounts = vec![files("/etc", FileKind::Bind, &tree)];
    request.spec.read_only = true;
    for (key, text) in [("a", "alpha\n"), ("b", "#!/bin/sh\necho ran\n")] {
        let bytes = text.as_bytes().to_vec();
        request.contents.insert(key.to_owned(), Content::of(bytes));
    }
    request.spec.mounts[0].read_only = false;
    let runtime: &dyn ContainerRuntime = &fixture.runtime;
    let id = runtime.start(&request).await.unwrap();
    let script = "stat -c '%a %u %n' /etc/a.conf /etc/sub /etc/sub/deep/run; ls /etc/passwd; \
                  echo more >> /etc/a.conf; cat /etc/a.conf; /etc/sub/deep/run";
    let seen = fixture.exec("copies", script);
    assert!(
        seen.contains("640 0 /etc/a.conf\n755 0 /etc/sub\n755 0 /etc/sub/deep/run"),
        "{seen}"
    );
    assert!(seen.ends_with("alpha\nmore\nran"), "{seen}");
    assert!(!seen.contains("\n/etc/passwd"), "{seen}");
    runtime.remove(&id).await.unwrap();

    // Copy a single file into a directory that the image does not have.
    request.spec.read_only = false;
    request.spec.mounts = vec![files(
        "/srv/new/a.conf",
        FileKind::Bind,
        &[file("", "a", 0o644, 0)],
    )];
    request.spec.mounts[0].read_only = false;
    for _ in 0..2 {
        let id = runtime.start(&request).await.unwrap();
        let script = "echo more >> /srv/new/a.conf; cat /srv/new/a.conf";
        assert_eq!(fixture.exec("copies", script), "alpha\nmore");
        runtime.remove(&id).await.unwrap();
    }
    assert!(fixture.replicas_with_files().is_empty());
}

async fn all_mount_kinds_work(fixture: &Fixture) {
    let mut request = request(&fixture.world(), "mounts", &fixture.running());
    let labels = [
        (CLUSTER_LABEL, fixture.cluster.as_str()),
        ("jaco.deployment", "shop"),
        ("jaco.volume_key", "data"),
    ];
    let volume = VolumeSpec {
        engine_name: "jaco_shop_data".to_owned(),
        labels: labels
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into(),
        ..VolumeSpec::default()
    };
    request.volumes.insert("data".to_owned(), volume);
    let made = fixture.host_dir("srv").join("made/here");
    let bind = BindSource {
        path: made.to_string_lossy().into_owned(),
        create_host_path: true,
        propagation: Some("rprivate".to_owned()),
        selinux: Some("z".to_owned()),
    };
    let named = MountSource::Volume {
        key: "data".to_owned(),
        nocopy: true,
        subpath: None,
    };
    let tmpfs = MountSource::Tmpfs {
        size_bytes: Some(1 << 20),
        mode: Some(0o1770),
        options: Some("uid=1000".to_owned()),
    };
    request.spec.mounts = vec![
        mount("/named", named),
        mount("/unnamed", MountSource::Anonymous),
        mount("/bound", MountSource::Bind(bind)),
        mount("/memory", tmpfs),
    ];
    let runtime: &dyn ContainerRuntime = &fixture.runtime;
    let id = runtime.start(&request).await.unwrap();
    let written = "for folder in named unnamed bound memory; do echo $folder > /$folder/f; done; \
                   stat -c '%a %u' /memory; df -k /memory | tail -n 1 | tr -s ' ' | cut -d' ' -f2";
    assert_eq!(fixture.exec("mounts", written), "1770 1000\n1024");
    assert_eq!(std::fs::read_to_string(made.join("f")).unwrap(), "bound\n");
    runtime.remove(&id).await.unwrap();
    let volumes = || {
        let host = fixture.bed.host(1);
        host.docker_text(&["volume", "ls", "--quiet"]).unwrap()
    };
    let message = "the anonymous volume is removed and the named one is kept";
    assert_eq!(volumes(), "jaco_shop_data", "{message}");

    // A container from an earlier version has no label and may keep data in an anonymous volume.
    request.labels.remove(VOLUMES_LABEL);
    let id = runtime.start(&request).await.unwrap();
    assert_eq!(fixture.exec("mounts", "cat /named/f"), "named");
    let found = runtime.engine_volumes(&fixture.cluster).await.unwrap();
    let paths: Vec<&str> = found.iter().map(|it| it.path.as_str()).collect();
    assert_eq!(paths, ["/unnamed"]);
    runtime.remove(&id).await.unwrap();
    assert!(volumes().contains(&found[0].name), "the volume is kept");

    let missing = BindSource {
        path: "/no/such/folder".to_owned(),
        create_host_path: false,
        propagation: None,
        selinux: None,
    };
    request.spec.mounts = vec![mount("/bound", MountSource::Bind(missing))];
    let refused = runtime.start(&request).await.unwrap_err().to_string();
    assert!(refused.contains("/no/such/folder"), "{refused}");
}

async fn endpoints_have_their_fixed_addresses(fixture: &Fixture) {
    let networks: &dyn BridgeNetworks = &fixture.runtime;
    let runtime: &dyn ContainerRuntime = &fixture.runtime;
    let world = bridge_networks::World {
        cluster: fixture.cluster.clone(),
        occupy: &|_| (),
        vacate: &|_| (),
    };
    let (front, back) = (bridge(&world, "front", 7), bridge(&world, "back", 8));
    for bridge in [&front, &back] {
        networks.ensure(bridge).await.unwrap();
    }
    let endpoints = |last| {
        let endpoint = |network: &str, third| Endpoint {
            network: network.to_owned(),
            address: [10, 244, third, last].into(),
        };
        let all = vec![
            endpoint(&front.engine_name, 7),
            endpoint(&back.engine_name, 8),
        ];
        ContainerNetwork::Endpoints(all)
    };
    let on_both = |name, last| ContainerRequest {
        network: endpoints(last),
        ..request(&fixture.world(), name, &fixture.running())
    };
    let first = runtime.start(&on_both("net-1", 77)).await.unwrap();
    let second = runtime.start(&on_both("net-2", 78)).await.unwrap();
    let addresses = "ip -o -4 addr show | tr -s ' ' | cut -d' ' -f4 | grep ^10 | sort";
    let expected = "10.244.7.77/24\n10.244.8.77/24";
    assert_eq!(fixture.exec("net-1", addresses), expected);
    fixture.exec(
        "net-1",
        "ping -c 1 -W 5 10.244.7.78 && ping -c 1 -W 5 10.244.8.78",
    );

    // An address in use is rejected with the engine's message, and is free after the removal.
    let refused = runtime
        .start(&on_both("net-3", 78))
        .await
        .unwrap_err()
        .to_string();
    assert!(refused.contains("in use"), "{refused}");
    runtime.remove(&second).await.unwrap();
    let third = runtime.start(&on_both("net-3", 78)).await.unwrap();
    for id in [&first, &third] {
        runtime.remove(id).await.unwrap();
    }
    for bridge in [&front, &back] {
        networks.remove(&bridge.engine_name).await.unwrap();
    }
}

async fn host_network_is_shared(fixture: &Fixture) {
    let mut request = request(&fixture.world(), "agent", &fixture.running());
    request.network = ContainerNetwork::Host;
    let runtime: &dyn ContainerRuntime = &fixture.runtime;
    let id = runtime.start(&request).await.unwrap();
    let address = fixture.bed.host(1).address();
    let seen = fixture.exec("agent", "ip address");
    assert!(seen.contains(&format!("inet {address}/")), "{seen}");
    runtime.remove(&id).await.unwrap();
}

async fn process_limits_are_applied(fixture: &Fixture) {
    let limit = Ulimit {
        soft: 123,
        hard: 456,
    };
    let spec = ContainerSpec {
        user: Some("1000:1000".to_owned()),
        working_dir: Some("/tmp".to_owned()),
        group_add: vec!["77".to_owned()],
        hostname: Some("named".to_owned()),
        extra_hosts: vec!["db:10.0.0.9".to_owned()],
        ulimits: [("nofile".to_owned(), limit)].into(),
        cap_drop: vec!["ALL".to_owned()],
        read_only: true,
        limits: Limits {
            cpu_millis: Some(500),
            memory_bytes: Some(64 << 20),
            pids: Some(50),
            ..Limits::default()
        },
        shm_size: Some(1 << 20),
        ..fixture.running()
    };
    fixture.run("limits", spec).await;
    let script = "id -u; id -G; hostname; pwd; grep -c 10.0.0.9 /etc/hosts; \
                  grep CapEff /proc/self/status | cut -f2; touch /x 2>/dev/null || echo sealed";
    let expected = "1000\n1000 77\nnamed\n/tmp\n1\n0000000000000000\nsealed";
    assert_eq!(fixture.exec("limits", script), expected);
    // `runc exec` sometimes raises the soft limit of its process, so read that of the main one.
    let files = fixture.exec("limits", "echo $(grep 'open files' /proc/1/limits)");
    assert_eq!(files, "Max open files 123 456 files");
    let config = &fixture.inspect("limits")["HostConfig"];
    assert_eq!(config["NanoCpus"], 500_000_000);
    assert_eq!(
        (&config["Memory"], &config["ShmSize"]),
        (&(64 << 20).into(), &(1 << 20).into())
    );
    assert_eq!(config["RestartPolicy"]["Name"], "no");
    fixture.remove_all().await;
}

async fn health_is_seen(
    fixture: &Fixture,
    healthcheck: Option<Healthcheck>,
    expected: Option<HealthStatus>,
) {
    let spec = ContainerSpec {
        healthcheck,
        ..fixture.running()
    };
    fixture.run("healthy", spec).await;
    let runtime: &dyn ContainerRuntime = &fixture.runtime;
    let handle = tokio::runtime::Handle::current();
    let health = || {
        let observed = runtime.observe(&fixture.cluster);
        let seen = tokio::task::block_in_place(|| handle.block_on(observed));
        seen.unwrap()[0].health
    };
    poll_until(seconds(30), "the health status is known", || {
        health() == expected
    })
    .unwrap();
    fixture.remove_all().await;
}

fn check(command: &str) -> Healthcheck {
    Healthcheck::Test {
        test: vec!["CMD-SHELL".to_owned(), command.to_owned()],
        interval: Some(Duration::from_millis(200)),
        timeout: Some(seconds(5)),
        start_period: None,
        retries: Some(1),
    }
}

fn assert_cleaned_up(fixture: &Fixture) {
    assert!(fixture.replicas_with_files().is_empty());
    let containers = fixture.bed.host(1).docker_text(&["ps", "--all", "--quiet"]);
    assert_eq!(containers.unwrap(), "");
}

fn mount(target: &str, source: MountSource) -> Mount {
    Mount {
        target: target.to_owned(),
        source,
        read_only: false,
    }
}

fn files(target: &str, kind: FileKind, files: &[FileEntry]) -> Mount {
    let tree = FileTree {
        shape: TreeShape::default(),
        kind,
        files: files.to_vec(),
    };
    Mount {
        read_only: true,
        ..mount(target, MountSource::Files(tree))
    }
}

fn file(path: &str, content: &str, mode: u32, owner: u32) -> FileEntry {
    FileEntry {
        packed: None,
        shared: None,
        path: path.to_owned(),
        content: content.to_owned(),
        mode,
        uid: owner,
        gid: owner,
    }
}
