//! Previews: what they share with production, who controls them, and their end.

mod data;
mod secrets;

use std::sync::Arc;
use std::time::Duration;

use jaco_core::access::Rights;
use jaco_core::cluster::command::ApplyOrigin;
use jaco_core::cluster::sources::GitSource;
use jaco_core::cluster::way_back::{RollbackOrder, RollbackScope};
use jaco_core::cluster::{Applied, Command};
use jaco_core::deployments::previews::{
    check_rehearsal, expiry, is_orphan, parent_notices, prepare,
};
use jaco_core::deployments::rules::check_revision;
use jaco_core::deployments::view::{previews, sources};
use jaco_core::discovery::{DnsAnswer, QueryKind, Question};
use jaco_core::error::Error;
use jaco_core::ingress::previews::PreviewClients;
use jaco_core::ingress::trust::TrustedPeers;
use jaco_core::manifest::spec::{DeploymentSpec, FileKind};
use jaco_core::members::restore::restored;
use jaco_core::network::firewall::FirewallBasis;
use jaco_core::ports::volume_store::LocalVolume;
use jaco_core::use_cases::way_back;
use jaco_core::{discovery as dns, ingress, use_cases};
use jaco_testkit::builders::{Cluster, new_node};

use crate::support::copies::{COMPOSE, back_up, complete, with_store};
use crate::support::{JACO, Project, lines, shop, texts};

const HOUR: Duration = Duration::from_secs(3_600);
const POLICY: &str = "previews: {domain: '{name}.preview.test', ttl: 2h, max: 2}\n";
const TWO_DOMAINS: &str = "routes:\n- {domain: shop.test, service: db, port: 80}\n\
    - {domain: api.shop.test, service: db, port: 80, cors: {origins: ['https://shop.test']}}\n";
const WITH_DATA: &str = "backup: '0 3 * * *'\npreviews: {domain: '{name}.preview.test', \
    data: {db: {scrub: wipe, scrub_from: /copy}}}\n";
const SCRUB: &str = "wipe, scrub_from: /copy";

fn limited_to(entry: &str) -> Rights {
    Rights {
        deployments: Some([entry.into()].into()),
        ..Rights::default()
    }
}

fn branch(name: &str) -> Project {
    let mut project = Project::default();
    project.inputs.preview = Some(name.to_owned());
    project
}

fn command(cluster: &Cluster, name: &str, settings: &str, compose: &str) -> Result<Command, Error> {
    let resolved = branch(name).resolve(&format!("{JACO}{settings}"), compose);
    assert_eq!(lines(&resolved.report), "");
    let mut bundle = resolved.bundle.unwrap();
    let mut spec = resolved.spec.unwrap();

    let (origin, _) = prepare(
        &cluster.state,
        &limited_to("previews:shop"),
        &mut bundle,
        &mut spec,
    )?;
    Ok(Command::Apply {
        bundle: Arc::new(bundle),
        spec: Arc::new(spec),
        origin,
    })
}

fn up(cluster: &mut Cluster, name: &str) -> Applied {
    cluster.apply(command(cluster, name, "", COMPOSE)?)
}

fn confined(settings: &str, compose: &str) -> Result<Arc<DeploymentSpec>, Error> {
    let mut cluster = shop::running(POLICY, COMPOSE);
    cluster.apply(command(&cluster, "pr-1", settings, compose)?)?;

    Ok(Arc::clone(cluster.state.deployments["shop.pr-1"].spec()))
}

fn wait(cluster: &mut Cluster, time: Duration) {
    cluster.now = cluster.now + time;
    if let Some(command) = expiry(&cluster.state, cluster.now) {
        cluster.must(command);
    }
    shop::converge(cluster, |_| {});
}

fn set_secret(cluster: &mut Cluster, name: &str) {
    cluster.must(Command::FileSet {
        kind: FileKind::Secret,
        name: name.into(),
        hash: "0".repeat(64),
        size: 1,
    });
}

fn volume_of(cluster: &Cluster, name: &str) -> LocalVolume {
    LocalVolume {
        name: cluster.state.deployments[name].spec().volumes["db"]
            .engine_name
            .clone(),
        deployment: name.into(),
        key: "db".to_owned(),
    }
}

#[test]
fn preview_gets_its_own_volumes_and_networks() {
    let compose = "services: {db: {image: db, volumes: ['a:/a', 'b:/b', 'c:/c'], networks: [n]}}\n\
        networks: {n: {external: true}}\nvolumes:\n  a: {name: jaco_shop_db}\n  \
        b: {external: true}\n  c: {driver_opts: {type: none, o: bind, device: /srv}}\n";
    let spec = confined("", compose).unwrap();

    for volume in spec.volumes.values() {
        assert!(volume.is_plain() && volume.engine_name.starts_with("jaco_shop.pr-1_"));
    }
    let mut networks = spec
        .networks
        .keys()
        .chain(spec.services["db"].networks.keys());
    assert!(networks.all(|network| network.as_str() == "shared-n"));
}

#[test]
fn preview_takes_no_port_and_little_room() {
    let compose = "services:\n  db: {image: db, ports: ['5432:5432'], mem_limit: 9g, \
        mem_reservation: 8g, stop_grace_period: 9h, deploy: {replicas: 9}}\n  job: {image: j}\n";
    let spec = confined("services: [{name: job, schedule: '* * * * *'}]", compose).unwrap();

    let db = &spec.services["db"];
    assert_eq!(
        (db.replicas, db.ports.len(), db.reservations.memory_bytes),
        (1, 0, 0)
    );
    assert_eq!(db.container.limits.memory_bytes, Some(1 << 30));
    assert_eq!(
        db.container.stop_grace_period,
        Some(Duration::from_secs(10))
    );
    assert_eq!(spec.services["job"].schedule, None);
}

#[test]
fn host_access_secrets_and_foreign_images_are_all_named() {
    let compose = "services: {db: {image: 'jaco/shop/db:1', pid: host, volumes: ['/srv:/srv'], \
        secrets: [key], configs: [text]}}\n\
        secrets: {key: {external: true}}\nconfigs: {text: {external: true}}\n";
    let message = confined("", compose).unwrap_err().message;

    for part in ["jaco/shop/db:1", "pid: host", "/srv", "\"key\"", "\"text\""] {
        assert!(message.contains(part), "{message}");
    }
}

#[test]
fn every_domain_moves_below_that_of_the_parent() {
    let routes = "routes:\n- {domain: shop.test, service: db, port: 80, aliases: www}\n\
        - {domain: api.shop.test, service: db, port: 80}\n- {domain: '*', service: db, port: 80}\n\
        previews: {domain: '{name}.shop.test'}\n";
    let spec = confined(routes, COMPOSE).unwrap();

    let labels = spec
        .routes
        .iter()
        .map(|route| route.domain.as_str().strip_suffix(".preview.test"));
    assert_eq!(
        Vec::from_iter(labels),
        ["pr-1", "pr-1--api", "pr-1--684888c0"].map(Some)
    );
}

#[test]
fn preview_takes_no_host_of_a_wildcard_route() {
    let route = "routes: [{domain: '*.preview.test', service: db, port: 80, tls: off}]\n";
    let cluster = shop::running(&format!("{POLICY}{route}"), COMPOSE);

    let error = command(&cluster, "customer", route, COMPOSE).unwrap_err();
    assert!(
        error.message.contains("uses customer.preview.test"),
        "{error}"
    );
}

#[test]
fn protected_route_needs_the_users_for_previews() {
    let route = "routes: [{domain: shop.test, service: db, port: 80, basic_auth: staff}]\n";
    assert!(
        confined(route, COMPOSE)
            .unwrap_err()
            .message
            .contains("previews.basic_auth")
    );

    let mut cluster = shop::running(&POLICY.replace("max: 2", "basic_auth: reviewers"), COMPOSE);
    set_secret(&mut cluster, "reviewers");
    cluster.must(command(&cluster, "pr-1", route, COMPOSE).unwrap());

    let rules = &cluster.state.deployments["shop.pr-1"].spec().routes[0].rules;
    assert_eq!(rules.basic_auth.as_ref().unwrap().secret, "reviewers");
    assert_eq!(rules.request_headers["authorization"], "");
}

#[test]
fn parent_gets_a_notice_until_the_users_are_set() {
    let mut cluster = shop::running(&POLICY.replace("max: 2", "basic_auth: reviewers"), COMPOSE);
    let spec = Arc::clone(cluster.state.deployments["shop"].spec());
    assert!(
        parent_notices(&cluster.state, &spec)[0]
            .to_string()
            .contains("jaco secret set reviewers")
    );

    set_secret(&mut cluster, "reviewers");
    assert!(parent_notices(&cluster.state, &spec).is_empty());
}

#[test]
fn limited_token_gains_no_domain_or_secret_by_a_policy() {
    let cluster = shop::running("", COMPOSE);
    let check = |policy: &str, rights: &Rights| {
        let spec = Project::default().spec(&format!("{JACO}{policy}"), COMPOSE);
        check_revision(&cluster.state, &spec, rights).is_ok()
    };

    assert!(check(POLICY, &limited_to("shop")));
    assert!(!check(POLICY, &limited_to("domain:shop.test")));
    assert!(!check(
        &POLICY.replace("max: 2", "basic_auth: theirs"),
        &limited_to("shop")
    ));
}

#[test]
fn other_deployment_cannot_take_the_domain_of_previews() {
    let route = |keys: &str| format!("routes: [{{service: db, port: 80, tls: off, {keys}}}]");
    let mut cluster = shop::running(POLICY, COMPOSE);
    cluster.must(command(&cluster, "pr-1", &route("domain: shop.test"), COMPOSE).unwrap());

    for (settings, is_allowed) in [
        (route("domain: pr-7.preview.test"), false),
        (route("domain: '*.preview.test'"), false),
        (
            route("domain: blog.test, forward_auth: 'https://pr-1.preview.test/'"),
            false,
        ),
        (POLICY.to_owned(), false),
        (route("domain: preview.test"), true),
    ] {
        let spec = Project::default().spec(&format!("deployment: blog\n{settings}"), COMPOSE);

        let verdict = check_revision(&cluster.state, &spec, &limited_to("blog"));
        assert_eq!(verdict.is_ok(), is_allowed, "{settings}");
        check_revision(&cluster.state, &spec, &Rights::default()).unwrap();
    }
}

#[test]
fn rehearsal_has_no_more_networks_than_its_token_or_parent() {
    let compose = |count: usize| {
        let names = Vec::from_iter((0..count).map(|number| format!("n{number}")));
        let services = names
            .iter()
            .map(|name| format!("{name}: {{image: web, networks: [{name}]}}"));
        format!(
            "services: {{{}}}\nnetworks: {{{}}}",
            Vec::from_iter(services).join(", "),
            names.join(", ")
        )
    };

    for (of_parent, count, is_allowed) in [(1, 32, true), (1, 33, false), (40, 40, true)] {
        let mut cluster = Cluster::of(1);
        shop::apply(&mut cluster, "", &compose(of_parent)).unwrap();
        let mut spec = Project::default().spec(JACO, &compose(count));
        spec.name = "shop.rehearsal-1".into();

        let verdict = check_revision(&cluster.state, &spec, &limited_to("shop"));
        assert_eq!(verdict.is_ok(), is_allowed, "{count}");
    }
}

#[test]
fn token_for_previews_covers_nothing_else() {
    let names = [
        "shop",
        "shop.pr-1",
        "shop.rehearsal-1",
        "shop-pr-1",
        "shops.pr-1",
    ];
    let covered = |entry| names.map(|name| limited_to(entry).covers(&name.into()));

    assert_eq!(covered("previews:shop"), [false, true, false, false, false]);
    assert_eq!(covered("shop"), [true, true, true, false, false]);

    let spec = Project::default().spec(JACO, COMPOSE);
    let rehearsed = names.map(|name| check_rehearsal(&name.into(), &spec).is_ok());
    assert_eq!(rehearsed, [false, false, true, false, false]);
}

#[test]
fn parent_decides_whether_and_how_many() {
    let mut cluster = shop::running("", COMPOSE);
    assert!(command(&cluster, "a", POLICY, COMPOSE).is_err());

    shop::apply(&mut cluster, POLICY, COMPOSE).unwrap();
    let accepted = ["a", "b", "c", "a"].map(|name| up(&mut cluster, name).is_ok());
    assert_eq!(accepted, [true, true, false, true]);

    shop::apply(&mut cluster, "", COMPOSE).unwrap();
    wait(&mut cluster, Duration::ZERO);
    assert_eq!(cluster.state.deployments.len(), 1);
}

#[test]
fn expired_preview_leaves_no_record() {
    let (mut cluster, node) = with_store(WITH_DATA, COMPOSE);
    back_up(&mut cluster, &node);
    up(&mut cluster, "pr-1").unwrap();
    complete(&mut cluster);
    let volume = volume_of(&cluster, "shop.pr-1");

    wait(&mut cluster, 48 * HOUR);
    up(&mut cluster, "pr-1").unwrap();
    wait(&mut cluster, 48 * HOUR);
    assert!(!is_orphan(&cluster.state, &volume));

    wait(&mut cluster, 24 * HOUR);
    cluster.state.audit = Default::default();
    assert!(
        !serde_json::to_string(&cluster.state)
            .unwrap()
            .contains("pr-1")
    );
    assert!(is_orphan(&cluster.state, &volume));

    up(&mut cluster, "pr-1").unwrap();
    assert!(is_orphan(&cluster.state, &volume));
    assert!(!is_orphan(
        &Default::default(),
        &volume_of(&cluster, "shop")
    ));
}

#[test]
fn late_build_does_not_open_a_closed_preview() {
    let mut cluster = shop::running(POLICY, COMPOSE);
    let late = command(&cluster, "pr-1", "", COMPOSE).unwrap();
    cluster.must(Command::Delete {
        deployment: "shop.pr-1".into(),
    });
    assert!(
        cluster
            .apply(late)
            .unwrap_err()
            .message
            .contains("--reopen")
    );

    wait(&mut cluster, HOUR);
    assert!(cluster.state.files.is_empty());
    up(&mut cluster, "pr-1").unwrap();
}

#[test]
fn preview_ends_when_the_rules_of_its_revisions_change() {
    for (rule, ends) in [
        ("max: 3", false),
        ("basic_auth: staff", true),
        ("memory: 64m", true),
    ] {
        let mut cluster = shop::running(POLICY, COMPOSE);
        up(&mut cluster, "pr-1").unwrap();
        set_secret(&mut cluster, "staff");
        let jaco = format!("{JACO}{}", POLICY.replace("max: 2", rule));
        let spec = Project::default().spec(&jaco, COMPOSE);
        assert_eq!(
            parent_notices(&cluster.state, &spec).len(),
            usize::from(ends)
        );

        cluster.must(Command::Apply {
            bundle: Arc::default(),
            spec: Arc::new(spec),
            origin: ApplyOrigin::Files,
        });
        assert_eq!(up(&mut cluster, "pr-1").is_err(), ends, "{rule}");
        assert_eq!(
            expiry(&cluster.state, cluster.now).is_some(),
            ends,
            "{rule}"
        );
    }
}

#[test]
fn branch_cannot_drop_the_protection_of_production() {
    let route = "routes: [{domain: shop.test, service: db, port: 80, allow: [192.0.2.0/24]}]\n";
    let mut cluster = shop::running(POLICY, COMPOSE);
    up(&mut cluster, "pr-1").unwrap();
    shop::apply(&mut cluster, &format!("{POLICY}{route}"), COMPOSE).unwrap();

    assert!(expiry(&cluster.state, cluster.now).is_some());
    let refusal = up(&mut cluster, "pr-2").unwrap_err();
    assert!(refusal.message.contains("previews.basic_auth"));
}

#[test]
fn restore_ends_previews_and_pauses_sources() {
    let mut cluster = shop::running(POLICY, COMPOSE);
    up(&mut cluster, "pr-1").unwrap();
    let source = GitSource {
        url: "https://git.test/shop".to_owned(),
        branch: "main".to_owned(),
        every: HOUR,
        ..GitSource::default()
    };
    cluster.must(use_cases::sources::add(&"shop".into(), source, None));

    let (state, _) = restored(&cluster.state, &new_node("new"), cluster.now).unwrap();

    assert!(
        state
            .deployments
            .get("shop.pr-1")
            .is_none_or(|preview| preview.deleting)
    );
    assert!(sources::list(&state, None).sources[0].is_paused);
}

#[test]
fn rollback_names_the_previews_that_it_ends() {
    let mut cluster = shop::running(POLICY, COMPOSE);
    shop::apply(
        &mut cluster,
        &POLICY.replace("max: 2", "memory: 64m"),
        COMPOSE,
    )
    .unwrap();
    up(&mut cluster, "pr-1").unwrap();

    let mut order = RollbackOrder::new("shop".into(), RollbackScope::Release, Some(1));
    order.terms.takes_old_values = true;
    let plan = way_back::plan(&cluster.state, &order);
    assert!(
        texts(&plan.unwrap().notices)
            .concat()
            .contains("shop.pr-1 ends")
    );
}

#[test]
fn allowed_origin_moves_with_its_domain() {
    let spec = confined(TWO_DOMAINS, COMPOSE).unwrap();

    assert_eq!(
        spec.routes[1].rules.cors.as_ref().unwrap().origins,
        ["https://pr-1.preview.test"]
    );
}

#[test]
fn domains_of_one_preview_share_a_login() {
    let mut cluster = shop::running(&POLICY.replace("max: 2", "basic_auth: reviewers"), COMPOSE);
    set_secret(&mut cluster, "reviewers");
    for name in ["a", "b"] {
        cluster.must(command(&cluster, name, TWO_DOMAINS, COMPOSE).unwrap());
    }

    let table = ingress::table(&cluster.state, &"n1".into());
    let [page, api, other] = ["a", "a--api", "b"].map(|label| {
        let route = table.find(&format!("{label}.preview.test"), "/").unwrap();
        let policy = route.policy.as_ref().unwrap();
        assert!(policy.rules.request_headers.is_empty());
        policy.preview_login.clone().unwrap()
    });
    assert_eq!(page, api);
    assert_ne!(page.key, other.key);
    assert!(api.is_own_origin("https://a.preview.test", true));
    assert!(!api.is_own_origin("http://a.preview.test", true));
}

#[test]
fn own_domain_leads_to_the_ingress_on_the_gateway() {
    let mut cluster = shop::running(POLICY, COMPOSE);
    cluster.must(command(&cluster, "pr-1", TWO_DOMAINS, COMPOSE).unwrap());
    shop::converge(&mut cluster, |_| {});
    let state = &cluster.state;
    let entrances = PreviewClients::of(state).entrances(&[443].into());
    let gateway = *entrances[0].ip();

    let node = &state.deployments["shop.pr-1"]
        .replicas
        .values()
        .next()
        .unwrap()
        .node;
    let zones = dns::zones(state, node).with_preview_domains(state, &TrustedPeers::default());
    let answer = |name| {
        zones.answer(
            gateway,
            gateway,
            &Question {
                name,
                kind: QueryKind::A,
            },
            0,
        )
    };
    assert_eq!(
        answer("pr-1--api.preview.test"),
        DnsAnswer::Addresses(vec![gateway])
    );
    assert_eq!(answer("shop.test"), DnsAnswer::NxDomain);

    let basis = FirewallBasis::of(state, &Default::default(), |_| None).unwrap();
    let closed = basis.table();
    let open = basis.with_preview_entrances(state, &entrances).table();
    assert_eq!(open.differences(&closed), ["- rule input/preview_entrance"]);
}

#[test]
fn url_of_a_preview_is_a_variable() {
    let cluster = shop::running(POLICY, COMPOSE);
    let pattern = |entry| {
        previews::list(&cluster.state, &limited_to(entry), Some(&"shop".into())).url_pattern
    };
    assert_eq!(
        pattern("previews:shop").unwrap(),
        "https://{name}.preview.test"
    );
    assert_eq!(pattern("blog"), None);

    let mut project = branch("a");
    project.inputs.preview_url = Some("https://a.test".to_owned());
    let web = project.web(
        JACO,
        "services: {web: {image: w, environment: [JACO_PREVIEW_URL]}}",
    );
    assert_eq!(
        web.container.environment["JACO_PREVIEW_URL"],
        "https://a.test"
    );
}

#[test]
fn failing_preview_is_listed_with_its_reason() {
    let unplaced = "services: {db: {image: db, \
        deploy: {placement: {constraints: [node.labels.disk == none]}}}}";
    let mut cluster = shop::running(POLICY, COMPOSE);
    up(&mut cluster, "a").unwrap();
    cluster.must(command(&cluster, "b", "", unplaced).unwrap());
    shop::converge(&mut cluster, |_| {});

    let rows = previews::list(&cluster.state, &Rights::every(), None).previews;
    assert_eq!(rows[0].problem, None);
    assert_ne!(rows[0].health, rows[1].health);
    assert!(
        rows[1].problem.as_ref().unwrap().starts_with("db: "),
        "{rows:?}"
    );
}

#[test]
fn external_volume_is_not_called_shared() {
    let compose = "services: {db: {image: db, volumes: ['a:/a']}}\nvolumes: {a: {external: true}}";
    let notices = format!("{:?}", branch("a").resolve(JACO, compose).notices);

    assert!(!notices.contains("is also the volume"), "{notices}");
}

#[test]
fn preview_queries_only_servers_that_it_may_reach() {
    for (egress, expected) in [(false, 0), (true, 1)] {
        let policy = POLICY.replace("max: 2", &format!("egress: {egress}"));
        let mut cluster = shop::running(&policy, COMPOSE);
        let node = cluster.state.nodes.values().next().unwrap().mesh_address;
        let compose = format!("services: {{db: {{image: db, dns: [198.51.100.7, {node}]}}}}");
        cluster.must(command(&cluster, "pr-1", "", &compose).unwrap());
        cluster.settle();

        let preview = &cluster.state.deployments["shop.pr-1"];
        let replica = preview.replicas.values().next().unwrap();
        let zones = dns::zones(&cluster.state, &replica.node);
        let client = replica.address().unwrap();
        assert_eq!(zones.upstreams(client).len(), expected);

        let question = Question {
            name: "stolen-data.example.com",
            kind: QueryKind::A,
        };
        let server = jaco_core::cluster::addresses::gateway(client);
        let answer = zones.answer(server, client, &question, 0);
        assert_eq!(answer == DnsAnswer::Forward, expected > 0);
        assert_eq!(
            zones.is_public_name(server, client, question.name),
            expected > 0
        );
    }
}
