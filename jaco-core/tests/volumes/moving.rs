//! A stack moves in with the data that its containers have, or not at all.

use std::assert_matches;
use std::collections::BTreeSet;
use std::sync::Arc;

use jaco_core::cluster::Command;
use jaco_core::cluster::command::ApplyOrigin;
use jaco_core::cluster::volumes::{VolumeId, split_sibling};
use jaco_core::deployments::losses::Loss;
use jaco_core::deployments::view::changes::changes;
use jaco_core::error::Error;
use jaco_core::health::view::cluster;
use jaco_core::manifest::spec::DeploymentSpec;
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::manifest::{Bundle, Source, compose_project};
use jaco_core::moving::inbound::{self, MoveIn};
use jaco_core::moving::leftovers::second_writers;
use jaco_core::moving::outbound;
use jaco_core::moving::stack::{ComposeContainer, ComposeMount, ComposeStack};
use jaco_core::node::containers::unnamed_volumes::{self, UnnamedVolumes};
use jaco_core::node::health::old_writers;
use jaco_core::notice::Notice;
use jaco_core::ports::container_runtime::ForeignMount;
use jaco_core::status::overview;
use jaco_core::status::verdict::verdict;
use jaco_core::volumes::bind_layout::arrange;
use jaco_core::volumes::view::volume::{VolumeList, VolumeRow};
use jaco_testkit::builders::Cluster;

use crate::support::shop::{self, converge, nodes};
use crate::support::{JACO, Project, texts};

const NAMED: &str = "services: {app: {image: app, volumes: ['db:/d']}}
volumes: {db: {name: my-db}}";

fn files(compose: &str) -> (Bundle, DeploymentSpec) {
    let resolved = Project::default()
        .file("config/users", "admin")
        .resolve(JACO, compose);

    (resolved.bundle.unwrap(), resolved.spec.unwrap())
}

/// Returns a running container with a path or a volume at `/d`.
fn container(service: &str, source: &str) -> ComposeContainer {
    let mount = ComposeMount {
        volume: (!source.starts_with('/')).then(|| source.to_owned()),
        source: source.to_owned(),
        target: "/d".to_owned(),
        is_writable: true,
    };

    ComposeContainer {
        id: "0123456789abcdef".to_owned(),
        name: format!("old-{service}"),
        service: service.to_owned(),
        is_running: true,
        mounts: vec![mount],
        ..ComposeContainer::default()
    }
}

fn stack(containers: impl Into<Vec<ComposeContainer>>) -> ComposeStack {
    let mut stack = ComposeStack::default();
    stack.containers = containers.into();
    stack.node = Some("n2".into());
    stack.folder = "/srv/shop".to_owned();
    stack
}

fn plan(compose: &str, stack: &ComposeStack) -> Result<MoveIn, Error> {
    let (bundle, spec) = files(compose);
    let nodes = cluster::nodes(&Cluster::of(3).state);

    inbound::plan(
        (&bundle, &spec),
        stack,
        &nodes,
        &VolumeList::default(),
        true,
    )
}

fn deploy(cluster: &mut Cluster, compose: &str, plan: &MoveIn) -> Arc<DeploymentSpec> {
    let (mut bundle, mut spec) = files(compose);
    plan.annotate(&mut bundle);
    arrange(&cluster.state, &mut bundle, &mut spec).unwrap();

    let spec = Arc::new(spec);
    cluster.must(Command::Apply {
        bundle: Arc::new(bundle),
        spec: Arc::clone(&spec),
        origin: ApplyOrigin::Files,
    });
    converge(cluster, |_| {});
    spec
}

/// Returns a cluster into which `app` has moved, with `source` at `/d`.
fn moved(compose: &str, source: &str) -> Cluster {
    let mut cluster = Cluster::of(3);
    let plan = plan(compose, &stack([container("app", source)])).unwrap();

    deploy(&mut cluster, compose, &plan);
    cluster
}

fn check_edit(cluster: &Cluster, compose: &str) -> Result<Vec<String>, Error> {
    let (mut bundle, mut spec) = files(compose);

    arrange(&cluster.state, &mut bundle, &mut spec).map(|notices| texts(&notices))
}

#[test]
fn name_of_a_volume_means_its_copy_in_later_applies() {
    let mut cluster = Cluster::of(3);
    let first = plan(NAMED, &stack([container("app", "my-db")])).unwrap();
    assert_eq!(first.imports[0].volume.as_deref(), Some("my-db"));

    for plan in [first, MoveIn::default()] {
        assert_eq!(
            deploy(&mut cluster, NAMED, &plan).volumes["db"].engine_name,
            "jaco_shop_db"
        );
    }
}

#[test]
fn volume_without_a_source_is_refused() {
    let mut stack = stack([]);
    let refusal = plan(NAMED, &stack).unwrap_err().message;
    assert!(refusal.contains("has no volume db"), "{refusal}");

    stack.other_projects = [("db".to_owned(), ["live".to_owned()].into())].into();
    let refusal = plan(NAMED, &stack).unwrap_err().message;
    assert!(refusal.contains("COMPOSE_PROJECT_NAME=live"), "{refusal}");

    stack.volumes = [("db".to_owned(), "my-db".to_owned())].into();
    assert_eq!(plan(NAMED, &stack).unwrap().imports.len(), 1);
}

#[test]
fn project_has_the_name_that_compose_gives_it() {
    let jaco = Source {
        name: "jaco.yaml".to_owned(),
        text: "deployment: shop\nenvironment: .env".to_owned(),
    };

    for (variables, key, expected) in [
        ("", "", "myshop_2"),
        ("", "name: named\n", "named"),
        (
            "export COMPOSE_PROJECT_NAME=p2 # live",
            "name: named\n",
            "p2",
        ),
        (
            "COMPOSE_PROJECT_NAME=a\nB=b\nCOMPOSE_PROJECT_NAME=$B",
            "",
            "b",
        ),
    ] {
        let project = Project::default().file(".env", variables);
        let (bundle, _) = files(&format!("{key}{NAMED}"));

        assert_eq!(
            compose_project(&jaco, &project, &bundle, "_My.Shop_2+"),
            expected
        );
    }
}

#[test]
fn files_outside_mounts_are_a_loss() {
    let loss = |changes: &str| {
        let mut old = container("app", "my-db");
        old.changes = changes.to_owned();
        plan(NAMED, &stack([old])).unwrap().losses
    };

    let scratch = "A /d\nC /etc\nC /etc/app.conf\nC /tmp\nA /tmp/a\nC /app\nA /app/__pycache__\n\
                   A /app/__pycache__/a.pyc\nD /app/old\n";
    assert_eq!(loss(scratch), []);

    assert_eq!(
        loss(&format!(
            "{scratch}A /app/uploads\nA /app/uploads/a b\nC /app/db"
        )),
        [Loss::UnmountedFiles {
            service: "app".into(),
            paths: "/app/db, /app/uploads/a b".to_owned()
        }]
    );
}

#[test]
fn built_image_is_built_again_after_a_move_out() {
    let (_, spec) = files("services: {app: {image: app}}");
    let mut document = serde_json::json!({"services": {"app": {"image": "app", "build": "."}}});
    let report = overview::report(&Cluster::of(1).state, &Default::default(), None, None);

    outbound::adapt(&mut document, &spec, &[], &report.unwrap(), "/srv/shop");

    assert_eq!(document["services"]["app"]["pull_policy"], "build");
}

#[test]
fn containers_that_differ_from_the_files_are_refused() {
    let mut with_password = container("app", "my-db");
    with_password
        .environment
        .insert("PASSWORD".to_owned(), "real".to_owned());
    let mut on_loopback = container("app", "unnamed");
    on_loopback.loopback_ports.insert(8080);

    for (compose, old, expected) in [
        (NAMED, container("extra", "other"), "--profile"),
        (NAMED, with_password, "change PASSWORD of app"),
        (
            "services: {app: {image: app, volumes: [/d], ports: ['8080:80']}}",
            on_loopback,
            "open port 8080 of app",
        ),
        (
            "services: {app: {image: app, volumes: ['/data:/d']}}",
            container("app", "/srv/shop/data"),
            "has /srv/shop/data at /d",
        ),
        (
            NAMED,
            container("app", "/srv/shop/db"),
            "has /srv/shop/db at /d",
        ),
        (
            "services: {app: {image: app}}",
            container("app", "my-db"),
            "has my-db at /d",
        ),
        (
            "services: {app: {image: app, volumes: ['./data:/d']}}",
            container("app", "/srv/shop/real"),
            "has /srv/shop/real at /d",
        ),
    ] {
        let error = plan(compose, &stack([old])).unwrap_err();
        assert!(error.message.contains(expected), "{error}");
    }
}

#[test]
fn volume_that_another_project_mounts_is_not_copied() {
    let mut stack = stack([container("app", "my-db")]);
    stack.others.push(container("backup", "my-db"));

    let error = plan(NAMED, &stack).unwrap_err();
    assert!(
        error.message.contains("old-backup mounts db too"),
        "{error}"
    );
}

#[test]
fn service_stays_with_the_path_that_it_reads() {
    let compose = "services: {app: {image: app, scale: 3, volumes: ['/media:/d:ro']}}";
    let mut cluster = Cluster::of(3);
    deploy(
        &mut cluster,
        compose,
        &plan(compose, &stack([container("app", "/media")])).unwrap(),
    );

    cluster.must(shop::scale("app", 0));
    converge(&mut cluster, |_| {});
    deploy(&mut cluster, compose, &MoveIn::default());
    assert_eq!(nodes(&cluster, &["app"]), ["n2".into()].into());
}

#[test]
fn each_replica_gets_its_own_unnamed_volume() {
    let compose = "services: {app: {image: app, scale: 3, volumes: [/d]}}";
    let plan = plan(
        compose,
        &stack(["a", "b", "c"].map(|volume| container("app", volume))),
    )
    .unwrap();
    let id = |key: &str| VolumeId {
        deployment: "shop".into(),
        volume: key.to_owned(),
        node: "n2".into(),
    };

    let mut cluster = Cluster::of(3);
    let mut record = UnnamedVolumes::default();
    for import in &plan.imports {
        record.recover(
            &cluster.state,
            &unnamed_volumes::imported(&id(&import.key), &VolumeSpec::of("shop", &import.key))
                .unwrap(),
        );
        cluster.must(Command::VolumeHeld {
            id: id(split_sibling(&import.key).0),
            is_held: true,
        });
    }
    deploy(&mut cluster, compose, &plan);

    for _ in 0..2 {
        assert_eq!(nodes(&cluster, &["app"]), ["n2".into()].into());
        for replica in cluster.state.replicas() {
            record.assign(&cluster.state, replica, &BTreeSet::from(["/d".to_owned()]));
        }
        let keys = record
            .all()
            .iter()
            .filter_map(|volume| record.listed_key(&volume.engine_name));
        assert_eq!(Vec::from_iter(keys), ["app:/d#1", "app:/d#2", "app:/d#3"]);

        for replicas in [0, 3] {
            cluster.must(shop::scale("app", replicas));
            converge(&mut cluster, |_| {});
        }
    }
}

#[test]
fn only_the_running_release_moves_out() {
    let (_, running) = files("services: {app: {image: 'app:1', scale: 2}}");

    for (image, is_accepted) in [("app:1", true), ("app:2", false)] {
        let (_, spec) = files(&format!("services: {{app: {{image: '{image}'}}}}"));
        let changes = changes(Some(&running), &spec);
        assert_eq!(outbound::check(&spec, &changes).is_ok(), is_accepted);
    }
}

#[test]
fn old_container_on_the_same_path_is_a_second_writer() {
    for (path, expected) in [("/srv/db", 1), ("/srv/other", 0)] {
        let mut old = container("app", path);
        old.project = "shop".to_owned();
        let mut new = container("app", "/srv/db");
        new.deployment = Some("shop".to_owned());

        assert_eq!(second_writers(&[old, new]).len(), expected);
    }
}

#[test]
fn writer_of_an_original_is_reported_while_it_runs() {
    let mut old = stack([container("app", "my-db")]);
    old.volumes.insert("db".to_owned(), "my-db".to_owned());
    let mut cluster = Cluster::of(3);
    deploy(&mut cluster, NAMED, &plan(NAMED, &old).unwrap());

    for (source, is_reported) in [("my-db", true), ("my-db-2", false)] {
        let mounts = [ForeignMount {
            container: "old-app".to_owned(),
            source: source.to_owned(),
        }];
        let finding =
            |cluster: &Cluster| old_writers::finding(&cluster.state, &"n2".into(), &mounts);
        cluster.must(Command::ReportOfNode(
            "n2".into(),
            finding(&cluster).unwrap(),
        ));
        assert_eq!(finding(&cluster), None);

        let verdict = verdict(&cluster.state, &cluster.state.deployments["shop"]);
        let mut conditions = verdict.conditions.iter();
        let is_named = conditions.any(|condition| condition.message.contains("old-app"));
        assert_eq!(is_named, is_reported);
    }
}

#[test]
fn routed_nginx_is_notified_of_the_forwarded_headers() {
    let mut old = container("app", "/srv/shop");
    old.mounts.clear();
    old.image_environment = [("NGINX_VERSION".to_owned(), "1".to_owned())].into();
    old.environment = old.image_environment.clone();
    let nodes = cluster::nodes(&Cluster::of(3).state);

    for (routes, count) in [
        ("routes: [{domain: a.test, service: app, port: 80}]", 1),
        ("", 0),
    ] {
        let resolved =
            Project::default().resolve(&format!("{JACO}{routes}"), "services: {app: {image: app}}");
        let files = (&resolved.bundle.unwrap(), &resolved.spec.unwrap());
        let old = stack([old.clone()]);

        let plan = inbound::plan(files, &old, &nodes, &VolumeList::default(), true).unwrap();
        let notices = texts(&plan.notices).join("\n");
        assert_eq!(notices.matches("$http_x_real_ip").count(), count);
    }
}

#[test]
fn log_of_a_mounted_database_needs_a_mount_too() {
    let mut old = container("app", "/srv/shop/app.db");
    assert_eq!(old.unmounted_log(&old.mounts[0]).unwrap(), "/d-wal");

    let mut inside = old.mounts[0].clone();
    inside.target = "/d/app.db".to_owned();
    assert_eq!(old.unmounted_log(&inside), None);

    old.mounts[0].is_writable = false;
    assert_eq!(old.unmounted_log(&old.mounts[0]), None);
}

#[test]
fn stack_without_data_is_replaced_only_on_a_node() {
    let (bundle, spec) = files("services: {app: {image: app}}");
    let nodes = cluster::nodes(&Cluster::of(3).state);
    let mut old = container("app", "");
    old.mounts.clear();

    for node in [Some("n2".into()), None] {
        let mut stack = stack([old.clone()]);
        stack.node = node;

        let volumes = VolumeList::default();
        let plan = inbound::plan((&bundle, &spec), &stack, &nodes, &volumes, false).unwrap();
        assert_eq!(plan.has_work(), stack.node.is_some());
    }
}

#[test]
fn stack_of_a_renamed_folder_is_not_overlooked() {
    let mut old = container("app", "store_db");
    old.image = "app".to_owned();
    old.project = "store".to_owned();
    let mut stack = stack(Vec::<ComposeContainer>::new());
    stack.others.push(old);
    let error = plan(NAMED, &stack).unwrap_err();
    assert!(!error.message.contains("-p store"), "{error}");

    stack.others[0].missing_folder = Some("/srv/store".to_owned());
    let error = plan(NAMED, &stack).unwrap_err();
    assert!(error.message.contains("compose -p store up"), "{error}");
}

#[test]
fn original_never_takes_the_place_of_its_copy() {
    let mounting =
        |path: &str| format!("services: {{app: {{image: app, volumes: ['{path}:/d']}}}}");
    let cluster = moved(&mounting("./data"), "/srv/shop/data");

    for path in ["/srv/shop/data", "/srv/shop/data/db", "./renamed"] {
        let error = check_edit(&cluster, &mounting(path)).unwrap_err();
        assert!(error.message.contains("the writes to ./data,"), "{error}");
    }
    for path in ["./data", "/srv/other"] {
        check_edit(&cluster, &mounting(path)).unwrap();
    }

    let external = NAMED.replace("my-db", "my-db, external: true");
    let error = check_edit(&moved(NAMED, "my-db"), &external).unwrap_err();
    assert!(error.message.contains("the writes to db,"), "{error}");
}

#[test]
fn moved_bind_is_not_replaced_under_any_name() {
    let mounting = |service: &str, mount: &str| {
        format!("services: {{{service}: {{image: app, volumes: ['{mount}']}}}}")
    };
    let running = moved(&mounting("app", "./data:/d"), "/srv/shop/data");
    let mut deleted = running.clone();
    deleted.must(Command::Delete {
        deployment: "shop".into(),
    });

    for cluster in [running, deleted] {
        for service in ["app", "renamed"] {
            let error = check_edit(&cluster, &mounting(service, "./new:/new")).unwrap_err();
            assert!(error.message.contains("the writes to ./data,"), "{error}");
        }
        check_edit(&cluster, &mounting("app", "./config:/new:ro")).unwrap();
    }
}

#[test]
fn forgotten_profile_does_not_remove_a_moved_service() {
    let active = "services: {web: {image: web}, app: {image: app, volumes: [/d]}}";
    let inactive = active.replace("image: app", "image: app, profiles: [extra]");
    let mut cluster = moved(active, "unnamed");

    let error = check_edit(&cluster, &inactive).unwrap_err();
    assert!(error.message.contains("--profile"), "{error}");

    cluster.must(shop::scale("app", 0));
    converge(&mut cluster, |_| {});
    check_edit(&cluster, &inactive).unwrap();
}

#[test]
fn relative_device_is_refused_before_the_stack_stops() {
    let compose = NAMED.replace("name: my-db", "driver_opts: {o: bind, device: ./db}");

    let error = plan(&compose, &stack([container("app", "shop_db")])).unwrap_err();
    assert!(error.message.contains("to /srv/shop/db"), "{error}");
}

fn volumes(keys: &[&str]) -> VolumeList {
    let rows = keys.iter().map(|key| VolumeRow {
        deployment: "shop".into(),
        volume: (*key).to_owned(),
        node: "n2".into(),
        engine_name: format!("jaco_shop_{key}"),
        used_by: Vec::new(),
    });

    VolumeList {
        volumes: rows.collect(),
        ..VolumeList::default()
    }
}

#[test]
fn nested_bind_moves_out_into_its_outer_folder() {
    for keys @ [outer, _] in [["./data", "./data/tv"], ["../data", "../data/tv"]] {
        let compose = format!("services: {{app: {{image: app, volumes: ['{outer}:/d']}}}}");
        let (bundle, spec) = files(&compose);
        let mounted = BTreeSet::from(keys.map(str::to_owned));
        let list = volumes(&keys);

        let exports = outbound::exports(&bundle, &spec, &mounted, &list, &list).unwrap();
        assert_eq!(exports[1].path, format!("{}/tv", exports[0].path));
    }
}

#[test]
fn earlier_copy_is_no_import_for_a_stack_that_returned() {
    let (bundle, spec) = files(NAMED);
    let nodes = cluster::nodes(&Cluster::of(3).state);
    let mut stack = stack(Vec::<ComposeContainer>::new());
    stack.volumes.insert("db".to_owned(), "my-db".to_owned());

    for has_returned in [false, true] {
        stack.has_returned = has_returned;
        let plan = inbound::plan((&bundle, &spec), &stack, &nodes, &volumes(&["db"]), false);
        assert_eq!(plan.is_err(), has_returned);
    }
}

#[test]
fn setup_container_may_exit_after_the_move() {
    let compose =
        "services: {app: {image: app, volumes: [/d], ports: ['81:80']}, setup: {image: setup}}";
    let setup = ComposeContainer {
        service: "setup".to_owned(),
        ..ComposeContainer::default()
    };
    let first = plan(compose, &stack([container("app", "unnamed"), setup])).unwrap();

    let mut cluster = Cluster::of(3);
    for plan in [first, MoveIn::default()] {
        let spec = deploy(&mut cluster, compose, &plan);
        assert!(spec.services["setup"].may_complete());
        assert!(!spec.services["app"].may_complete());
    }

    let always = compose.replace("image: setup", "image: setup, restart: always");
    let spec = deploy(&mut cluster, &always, &MoveIn::default());
    assert!(!spec.services["setup"].may_complete());
}

#[test]
fn unhealthy_container_is_refused_before_the_stack_stops() {
    let mut stack = stack([container("app", "my-db")]);
    stack.containers[0].is_unhealthy = true;
    let error = plan(NAMED, &stack).unwrap_err();
    assert!(error.message.contains("app is unhealthy"), "{error}");

    stack.containers[0].is_running = false;
    plan(NAMED, &stack).unwrap();
}

#[test]
fn name_that_compose_gave_a_volume_means_its_copy() {
    let mut cluster = moved(&NAMED.replace("name: my-db", ""), "shop_db");

    let spec = deploy(
        &mut cluster,
        &NAMED.replace("my-db", "shop_db"),
        &MoveIn::default(),
    );
    assert_eq!(spec.volumes["db"].engine_name, "jaco_shop_db");
}

#[test]
fn linked_folder_that_another_project_mounts_is_not_copied() {
    let compose = "services: {app: {image: app, volumes: ['./config:/d']}}";
    let (bundle, spec) = files(compose);
    let mut stack = stack([container("app", "/srv/shop/config")]);
    stack.others.push(container("player", "/mnt/disk/films"));
    plan(compose, &stack).unwrap();

    stack.resolve_links(&bundle, &spec, |path| {
        Some(path.replace("/srv/shop/config", "/mnt/disk"))
    });
    let error = plan(compose, &stack).unwrap_err();
    assert!(error.message.contains("mounts ./config too"), "{error}");
}

#[test]
fn stack_is_not_cut_off_from_its_neighbours() {
    let alone = "services: {app: {image: app, volumes: [/d]}}";
    let joined = "services: {app: {image: app, volumes: [/d], networks: [common]}}
networks: {common: {external: true}}";

    for (compose, network, is_running, is_refused) in [
        (joined, "common", true, true),
        (joined, "common", false, false),
        (alone, "common", true, false),
        (alone, "shop_default", true, true),
    ] {
        let mut neighbour = container("db", "other");
        neighbour.is_running = is_running;
        neighbour.networks.insert(network.to_owned());
        let mut stack = stack([container("app", "unnamed")]);
        stack.containers[0].networks.insert(network.to_owned());
        stack.networks.insert("shop_default".to_owned());
        stack.others.push(neighbour);

        assert_eq!(plan(compose, &stack).is_err(), is_refused, "{network}");
    }
}

#[test]
fn earlier_writes_to_a_small_bind_need_a_choice() {
    let (bundle, spec) = files("services: {app: {image: app, volumes: ['./config:/d']}}");
    let nodes = cluster::nodes(&Cluster::of(3).state);
    let stack = stack([container("app", "/srv/shop/config")]);
    let existing = volumes(&["./config"]);

    let error = inbound::plan((&bundle, &spec), &stack, &nodes, &existing, true).unwrap_err();
    assert!(error.message.contains("its own ./config"), "{error}");
}

#[test]
fn move_reports_replicas_that_the_files_lack() {
    let stack = stack([container("app", "my-db"), container("app", "my-db")]);

    let notices = plan(NAMED, &stack).unwrap().notices;
    assert_matches!(notices[0], Notice::FewerContainers { count: 2, .. });
}
