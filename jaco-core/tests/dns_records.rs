//! Managed DNS records, and the findings about where domains point.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jaco_core::access::{Caller, Rights};
use jaco_core::cluster::Command;
use jaco_core::cluster::floating::{FloatingOffer, FloatingStep};
use jaco_core::cluster::node::NodeCondition;
use jaco_core::cluster::node_findings::NodeFinding;
use jaco_core::deployments::rules;
use jaco_core::health::doctor;
use jaco_core::id::NodeName;
use jaco_core::ingress::certs::{self, CertSettings};
use jaco_core::ingress::dns_records::RecordSetKind::{A, Aaaa, Alias, Mx, Ns};
use jaco_core::ingress::dns_records::{
    DnsAction, DnsNameState, DomainSurvey, RecordSet, RecordSetKind, ZoneAddresses, ZoneFollower,
    ZoneGoal, ZonePlan,
};
use jaco_core::ingress::view::dns_records;
use jaco_core::members::restore::restored;
use jaco_core::ports::consensus::ConsensusStatus;
use jaco_core::status::overview;
use jaco_testkit::builders::{Cluster, capacity, new_node, node_report, try_command};

use crate::support::{shop, texts};

const NAME: &str = "shop.example.com";
const ROUTE: &str = "routes: [{domain: shop.example.com, service: web, port: 80}]\n";
const COMPOSE: &str = "services: {web: {image: nginx}}";
const MAIL: &str =
    "services: {smtp: {image: postfix, ports: [{target: 25, published: 25, mode: host}]}}";
const ALL: &str = "192.0.2.1 192.0.2.2 192.0.2.3";

/// A cluster of three, its leader, and the records at the provider.
pub struct Site {
    pub cluster: Cluster,
    follower: ZoneFollower,
    records: Vec<RecordSet>,
    writes: usize,
    /// The number of writes after which the provider fails.
    quota: usize,
}

impl Site {
    pub fn unmanaged() -> Self {
        let mut site = Self {
            cluster: shop::running(ROUTE, COMPOSE),
            follower: ZoneFollower::default(),
            records: Vec::new(),
            writes: 0,
            quota: usize::MAX,
        };
        for number in 1..=3 {
            site.label(&format!("n{number}"), &format!("192.0.2.{number}"));
        }
        site
    }

    pub fn managed() -> Self {
        let mut site = Self::unmanaged();
        site.manage();
        site
    }

    /// Returns a site whose name has no route, and is adopted for a port with `mode: host`.
    pub fn with_mail(port: Option<u16>) -> Self {
        let mut site = Self::unmanaged();
        shop::apply(&mut site.cluster, "", MAIL).unwrap();
        shop::converge(&mut site.cluster, |_| {});
        site.manage();
        site.steer(DnsAction::Adopt(NAME.into(), port));
        site
    }

    pub fn mail_node(&self) -> NodeName {
        shop::only(&self.cluster, "smtp").node
    }

    /// Records a lookup of the domain that returns these addresses.
    pub fn resolve(&mut self, addresses: &str) {
        let state = &self.cluster.state;
        let addresses = addresses
            .split(' ')
            .map(|text| text.parse().unwrap())
            .collect();
        let mut lookups = DomainSurvey::default().due(state, self.cluster.now);
        lookups[0].resolve(state, &addresses);

        if let Some(report) = DomainSurvey::report(state, lookups) {
            self.cluster.must(report);
        }
    }

    fn manage(&mut self) {
        self.steer(DnsAction::Manage("example.com".into(), None));
    }

    fn steer(&mut self, action: DnsAction) {
        self.cluster.must(Command::SteerDns(action));
        self.run(1);
    }

    fn label(&mut self, node: &str, addresses: &str) {
        self.cluster.must(label(node, addresses));
    }

    fn lose(&mut self, node: &str) {
        shop::lose(&mut self.cluster, &node.into());
    }

    fn drain(&mut self, node: &str, drain: bool) {
        self.cluster.must(Command::NodeDrain {
            node: node.into(),
            drain,
        });
    }

    fn fail_to_read(&mut self) {
        let state = &self.cluster.state;
        let goals = ZoneFollower::default().due(state, &BTreeSet::new(), self.cluster.now);
        let report = goals[0].failure(state, "no response".to_owned()).unwrap();
        self.cluster.must(report);
    }

    fn overwrite(&mut self, addresses: &str) {
        self.records.retain(|set| set.kind != A);
        self.records
            .push(RecordSet::new(NAME, A, 60, addresses.split(' ')));
    }

    fn list(&self) -> dns_records::DnsZoneList {
        dns_records::list(&self.cluster.state)
    }

    fn bring_back(&mut self, node: &str) {
        self.cluster.must(Command::NodeCondition {
            node: node.into(),
            condition: NodeCondition::Reachable,
        });
        self.cluster.report(node, capacity());
    }

    fn remove(&mut self, node: &str) {
        self.cluster.must(Command::NodeRemove {
            node: node.into(),
            force: true,
            is_compromised: false,
        });
    }

    fn run(&mut self, seconds: u32) {
        for _ in 0..seconds {
            self.cluster.now = self.cluster.now + Duration::from_secs(1);
            for goal in self
                .follower
                .due(&self.cluster.state, &BTreeSet::new(), self.cluster.now)
            {
                self.attempt(&goal);
            }
        }
    }

    fn attempt(&mut self, goal: &ZoneGoal) {
        let plan = |site: &Self| {
            ZonePlan::new(&site.cluster.state, goal, &site.records, site.cluster.now).unwrap()
        };
        let first = plan(self);
        self.cluster.must(first.claim());

        for change in first
            .changes
            .into_values()
            .flatten()
            .take(self.quota - self.writes)
        {
            self.writes += 1;
            self.records
                .retain(|set| set.name != change.new.name || set.kind != change.new.kind);
            self.records
                .extend(Some(change.new).filter(|set| !set.values.is_empty()));
        }
        if let Some(outcome) = plan(self).outcome(BTreeMap::new()) {
            self.cluster.must(outcome);
        }
    }

    fn values(&self, kind: RecordSetKind) -> String {
        let sets = self
            .records
            .iter()
            .filter(|set| set.name == NAME && set.kind == kind);
        Vec::from_iter(sets.flat_map(|set| set.values.clone())).join(" ")
    }

    fn state(&self) -> DnsNameState {
        dns_records::list(&self.cluster.state).zones[0].names[0].state
    }

    fn problems(&self) -> String {
        let findings =
            doctor::diagnose(&self.cluster.state, &ConsensusStatus::default(), None).findings;
        let problems = findings.into_iter().map(|finding| finding.problem);
        problems
            .filter(|problem| problem.contains("example.com"))
            .collect()
    }
}

fn label(node: &str, addresses: &str) -> Command {
    Command::NodeLabel {
        node: node.into(),
        set: [("jaco.public-address".to_owned(), addresses.to_owned())].into(),
        remove: BTreeSet::new(),
    }
}

#[test]
fn node_leaves_quickly_and_returns_more_slowly_each_time() {
    let mut site = Site::managed();

    for delay in [30, 60, 120] {
        site.lose("n3");
        site.run(4);
        site.bring_back("n3");
        site.run(delay);
        assert_eq!(site.values(A), "192.0.2.1 192.0.2.2");
        site.run(1);
        assert_eq!(site.values(A), ALL);
    }
}

#[test]
fn brief_loss_and_new_leader_change_nothing() {
    let mut site = Site::managed();
    let writes = site.writes;

    site.follower = ZoneFollower::default();
    site.lose("n3");
    site.run(2);
    site.bring_back("n3");
    site.run(600);
    assert_eq!((site.writes, site.problems()), (writes, String::new()));
}

#[test]
fn last_records_stay_until_any_node_serves() {
    let mut site = Site::managed();
    for node in ["n1", "n2", "n3"] {
        site.lose(node);
        site.run(5);
    }
    assert_eq!(site.values(A), "192.0.2.3");
    assert!(site.problems().contains("no node that serves"));

    site.bring_back("n1");
    site.run(1);
    assert_eq!(site.values(A), "192.0.2.1");
}

#[test]
fn dead_ipv6_address_goes_and_last_ipv4_address_stays() {
    for (lost, ipv6) in [("n1", "2001:db8::2"), ("n2", "")] {
        let mut site = Site::managed();
        site.label("n2", "2001:db8::2");
        site.label("n3", "none");
        site.run(1);

        site.lose(lost);
        site.run(5);
        assert_eq!([site.values(A), site.values(Aaaa)], ["192.0.2.1", ipv6]);
    }
}

#[test]
fn private_and_temporary_addresses_are_not_published() {
    let mut site = Site {
        cluster: shop::running(ROUTE, COMPOSE),
        ..Site::unmanaged()
    };
    site.manage();
    assert!(site.records.is_empty() && site.problems().contains("behind NAT"));

    for (node, addresses) in [
        ("n1", "10.0.0.1 192.0.2.1 2001:db8::1 fe80::1"),
        ("n2", "100.64.0.2 2001:db8::2 2001:db8::ab"),
    ] {
        let mut report = Box::new(node_report(node, capacity()));
        report.addresses = addresses
            .split(' ')
            .map(|text| text.parse().unwrap())
            .collect();
        site.cluster.must(Command::NodeReport {
            node: node.into(),
            report,
        });
    }
    site.run(1);
    assert_eq!(
        [site.values(A), site.values(Aaaa)],
        ["192.0.2.1", "2001:db8::1"]
    );
}

#[test]
fn foreign_addresses_stay_until_adopted_and_aliases_always() {
    for (kind, adopted) in [(A, ALL), (Alias, "")] {
        let mut site = Site::unmanaged();
        site.records
            .push(RecordSet::new(NAME, kind, 3_600, ["198.51.100.1"]));
        site.manage();
        assert_eq!((site.writes, site.problems()), (0, String::new()));

        site.steer(DnsAction::Adopt(NAME.into(), None));
        assert_eq!(site.values(A), adopted);
    }
}

#[test]
fn name_at_or_below_a_delegation_is_not_managed() {
    let route = ROUTE.replace(NAME, "shop.eu.example.com");

    for (delegated, expected) in [
        ("shop.eu.example.com", DnsNameState::Alias),
        ("eu.example.com", DnsNameState::Alias),
        ("u.example.com", DnsNameState::Managed),
        ("example.com", DnsNameState::Managed),
    ] {
        let mut site = Site::unmanaged();
        shop::apply(&mut site.cluster, &route, COMPOSE).unwrap();
        shop::converge(&mut site.cluster, |_| {});
        site.records
            .push(RecordSet::new(delegated, Ns, 3_600, ["ns.other.test."]));
        site.manage();

        let rows = site.list().zones.remove(0).names;
        let row = rows
            .iter()
            .find(|row| row.name.as_str() == "shop.eu.example.com");
        assert_eq!(row.unwrap().state, expected, "{delegated}");

        let state = &site.cluster.state;
        let goals = ZoneFollower::default().due(state, &BTreeSet::new(), site.cluster.now);
        assert!(goals[0].names_to_read().contains("eu.example.com"));
    }
}

#[test]
fn edit_at_the_provider_stands_even_after_an_adoption() {
    let mut site = Site::managed();
    site.steer(DnsAction::Adopt(NAME.into(), None));
    site.records
        .push(RecordSet::new(NAME, A, 60, ["198.51.100.1"]));
    let edited = site.records.clone();

    site.lose("n3");
    site.run(60);
    assert_eq!(site.state(), DnsNameState::Edited);
    assert!(site.problems().contains("added or removed at the provider"));

    site.steer(DnsAction::Release(NAME.into()));
    site.run(700);
    assert_eq!((site.problems(), site.records), (String::new(), edited));
}

#[test]
fn restored_cluster_waits_and_then_keeps_the_original_out() {
    let mut original = Site::managed();
    let mut copy = Site::unmanaged();
    copy.cluster.state = restored(
        &original.cluster.state,
        &new_node("n9"),
        original.cluster.now,
    )
    .unwrap()
    .0;
    copy.cluster.report("n9", capacity());
    copy.label("n9", "192.0.2.9");
    copy.records = original.records.clone();
    copy.run(60);
    assert!(copy.writes == 0 && copy.problems().contains("paused"));

    copy.manage();
    original.records = copy.records;
    original.run(600);
    assert_eq!(original.values(A), "192.0.2.9");
    assert_eq!(original.state(), DnsNameState::Contested);
}

#[test]
fn new_leader_completes_a_change_that_failed_at_any_step() {
    for quota in 0..3 {
        let mut site = Site {
            quota,
            ..Site::unmanaged()
        };
        site.label("n3", "192.0.2.3,2001:db8::3");
        site.manage();
        assert_eq!(site.state(), DnsNameState::Failed);
        assert!(site.problems().contains("do not follow the nodes"));

        site.remove("n3");
        site.follower = ZoneFollower::default();
        site.quota = usize::MAX;
        site.run(1);
        assert_eq!(
            [site.values(A), site.problems()],
            ["192.0.2.1 192.0.2.2", ""]
        );
    }
}

#[test]
fn records_of_routes_and_previews_go_after_ten_minutes() {
    let mut site = Site::managed();
    let previews = format!("{ROUTE}previews: {{domain: '{{name}}.pr.example.com'}}");
    shop::apply(&mut site.cluster, &previews, COMPOSE).unwrap();
    site.run(1);
    assert!(
        site.records
            .iter()
            .any(|set| set.name == "*.pr.example.com")
    );

    shop::apply(&mut site.cluster, "", COMPOSE).unwrap();
    site.run(600);
    assert_eq!(site.values(A), ALL);
    site.run(1);
    assert_eq!(site.records, []);
    assert_eq!(dns_records::list(&site.cluster.state).zones[0].names, []);
}

#[test]
fn limited_token_claims_no_name_in_a_managed_zone() {
    let state = Site::managed().cluster.state;
    let rights = Rights {
        deployments: Some(["shop".into()].into()),
        ..Rights::every()
    };

    for (domain, is_allowed) in [
        (NAME, true),
        ("notexample.com", true),
        ("login.example.com", false),
    ] {
        let Command::Apply { spec, .. } = shop::command(&ROUTE.replace(NAME, domain), COMPOSE)
        else {
            unreachable!()
        };
        assert_eq!(
            rules::check_revision(&state, &spec, &rights).is_ok(),
            is_allowed,
            "{domain}"
        );
    }
}

#[test]
fn malformed_address_label_is_refused() {
    let state = Cluster::of(1).state;
    let root: Caller = crate::use_cases::root();

    for value in ["", "example.com", "192.0.2.1/24", "127.0.0.1", "192.0.2.1,"] {
        assert!(
            try_command(&state, &root.author, &label("n1", value)).is_err(),
            "{value}"
        );
    }
}

#[test]
fn first_certificate_waits_for_its_records() {
    let mut site = Site::managed();
    let settings = CertSettings::new(true, "", "", true);
    let actions = |site: &Site| {
        certs::plan(
            &site.cluster.state,
            &settings,
            &BTreeSet::new(),
            site.cluster.now,
        )
        .len()
    };

    assert_eq!(actions(&site), 0);
    site.run(60);
    assert_eq!(actions(&site), 1);
}

#[test]
fn doctor_reports_a_domain_at_one_node_or_a_lost_one() {
    let mut site = Site::unmanaged();
    site.resolve("192.0.2.3");
    assert!(site.problems().contains("are sent only to n3"));
    for healthy in ["198.51.100.1", ALL] {
        site.resolve(healthy);
        assert_eq!(site.problems(), "");
    }

    let lost = "clients of shop.example.com are sent to n3, which is lost";
    site.lose("n3");
    assert_eq!(site.problems(), lost);
    site.remove("n3");
    site.resolve(ALL);
    assert_eq!(site.problems(), lost);

    site.resolve("192.0.2.1 192.0.2.2");
    assert_eq!(site.problems(), "");
}

#[test]
fn foreign_wildcard_keeps_its_clients_until_an_adoption() {
    for adopted in [NAME, "*.example.com"] {
        let mut site = Site::unmanaged();
        site.records = vec![RecordSet::new("*.example.com", A, 60, ["198.51.100.1"])];
        site.manage();
        assert_eq!((site.writes, site.state()), (0, DnsNameState::Foreign));

        site.steer(DnsAction::Adopt(adopted.into(), None));
        assert_eq!([site.values(A), site.problems()], [ALL, ""]);
    }
}

#[test]
fn floating_address_is_healthy_and_can_be_published() {
    let floating = "192.0.2.10";
    let mut site = Site::unmanaged();
    for node in ["n2", "n3"] {
        let offer = FloatingStep::Offer(Some(FloatingOffer::Ready));
        let finding = NodeFinding::Floating(floating.parse().unwrap(), offer);
        site.cluster
            .must(Command::ReportOfNode(node.into(), finding));
    }

    site.resolve(floating);
    site.lose("n3");
    assert_eq!(site.problems(), "");

    let addresses = Some(ZoneAddresses::Floating);
    site.steer(DnsAction::Manage("example.com".into(), addresses));
    assert_eq!([site.values(A), site.problems()], [floating, ""]);
}

#[test]
fn adopted_name_follows_its_port() {
    let address = |node: &NodeName| node.as_str().replace('n', "192.0.2.");
    let mut site = Site::with_mail(Some(25));
    let first = site.mail_node();
    assert_eq!(
        [site.values(A), site.problems()],
        [address(&first), String::new()]
    );

    // The name stays on a drained node for as long as the replica does.
    site.drain(first.as_str(), true);
    site.run(5);
    assert_eq!(site.values(A), address(&first));

    shop::converge(&mut site.cluster, |_| {});
    site.run(1);
    let second = site.mail_node();
    assert_ne!(first, second);
    assert_eq!(site.values(A), address(&second));

    site.lose(second.as_str());
    site.run(5);
    assert_eq!(site.values(A), address(&second));
    assert!(site.problems().contains("port 25 is open on no node"));
}

#[test]
fn doctor_asks_for_the_port_of_a_name_without_a_route() {
    let mut site = Site::with_mail(None);
    assert!(site.problems().contains("port 25 is closed on"));

    let mistyped = DnsAction::Adopt(NAME.into(), Some(26));
    assert!(site.cluster.apply(Command::SteerDns(mistyped)).is_err());

    site.steer(DnsAction::Adopt(NAME.into(), Some(443)));
    assert_eq!([site.values(A), site.problems()], [ALL, ""]);
}

#[test]
fn wildcard_mx_is_not_hidden() {
    let mx = |name: &str| RecordSet::new(name, Mx, 60, ["1 mail.test."]);
    let mut site = Site::unmanaged();
    site.records.push(mx("*.example.com"));
    site.manage();
    assert_eq!((site.writes, site.state()), (0, DnsNameState::WildcardMx));
    assert!(site.problems().contains("would hide the MX records"));

    site.records.push(mx(NAME));
    site.run(60);
    assert_eq!([site.values(A), site.problems()], [ALL, ""]);
}

#[test]
fn drain_and_status_report_a_provider_that_is_down() {
    let node: NodeName = "n3".into();
    let mut site = Site::managed();
    site.drain("n3", true);
    assert!(site.list().is_withdrawing(&node));

    site.fail_to_read();
    assert_eq!(site.state(), DnsNameState::Failed);
    assert!(!site.list().is_withdrawing(&node));
    assert!(site.list().awaits_provider(&node));
    assert_eq!(
        texts(&site.list().drain_warnings(&node)),
        ["shop.example.com still leads to n3: no response"]
    );
    let report = overview::report(&site.cluster.state, &ConsensusStatus::default(), None, None);
    assert_eq!(report.unwrap().dns_problems, [site.problems()]);

    site.run(5);
    assert!(site.list().drain_warnings(&node).is_empty());
    assert!(!site.list().awaits_provider(&node));
}

#[test]
fn zone_that_was_never_read_differs_from_an_outage() {
    for (mut site, is_found) in [(Site::unmanaged(), false), (Site::managed(), true)] {
        site.cluster.must(Command::SteerDns(DnsAction::Manage(
            "example.com".into(),
            None,
        )));
        site.fail_to_read();
        assert_eq!(site.list().zones[0].found, is_found);
    }
}

#[test]
fn drains_do_not_slow_a_return_and_the_list_explains_the_wait() {
    let node: NodeName = "n3".into();
    let mut site = Site::managed();

    for _ in 0..3 {
        site.drain("n3", true);
        site.run(5);
        assert_eq!(site.list().zones[0].absent_nodes[&node], "it is drained");

        site.drain("n3", false);
        site.run(30);
        assert!(site.list().zones[0].absent_nodes[&node].contains("returns at"));
        site.run(1);
        assert_eq!(site.values(A), ALL);
        assert!(site.list().zones[0].absent_nodes.is_empty());
    }
}

#[test]
fn narrowed_records_stand_until_an_adoption() {
    let mut site = Site::managed();
    site.overwrite("192.0.2.1");
    site.drain("n3", true);
    site.run(700);
    assert_eq!(site.state(), DnsNameState::Edited);
    assert_eq!(site.values(A), "192.0.2.1");

    site.steer(DnsAction::Adopt(NAME.into(), None));
    assert_eq!(site.values(A), "192.0.2.1 192.0.2.2");
}

#[test]
fn late_request_of_a_former_leader_is_no_edit() {
    let mut site = Site::managed();
    site.lose("n3");
    site.run(4);
    site.bring_back("n3");
    site.run(31);

    site.overwrite("192.0.2.1 192.0.2.2");
    site.run(60);
    assert_eq!([site.values(A), site.problems()], [ALL, ""]);
}

#[test]
fn deeper_name_keeps_the_host_that_it_hides() {
    let mut site = Site::managed();
    let routes = "routes:\n\
        - {domain: '*.example.com', service: web, port: 80}\n\
        - {domain: v1.api.eu.example.com, service: web, port: 80}\n";
    shop::apply(&mut site.cluster, routes, COMPOSE).unwrap();
    site.run(1);

    let has_address = |name: &str| {
        let mut sets = site.records.iter();
        sets.any(|set| set.name == name && set.kind == A)
    };
    assert!(has_address("eu.example.com"));
    assert!(!has_address("api.eu.example.com"));
    assert!(!has_address("example.com"));
}

#[test]
fn node_without_ipv6_listeners_has_no_aaaa_record() {
    let mut site = Site::managed();
    site.label("n1", "192.0.2.1,2001:db8::1");
    site.label("n2", "192.0.2.2,2001:db8::2");

    let mut report = Box::new(node_report("n2", capacity()));
    report.is_web_ipv4_only = true;
    site.cluster.must(Command::NodeReport {
        node: "n2".into(),
        report,
    });
    site.run(1);
    assert_eq!([site.values(A), site.values(Aaaa)], [ALL, "2001:db8::1"]);
}

#[test]
fn port_that_hides_ipv6_clients_has_no_aaaa_record() {
    let mut site = Site::with_mail(Some(25));
    site.label(site.mail_node().as_str(), "192.0.2.9,2001:db8::9");

    site.run(1);
    assert_eq!([site.values(A), site.values(Aaaa)], ["192.0.2.9", ""]);
}

#[test]
fn failed_name_is_sent_alone_and_last() {
    let mut site = Site::managed();
    site.quota = site.writes;
    site.lose("n3");
    site.run(5);

    let routes = ["shop", "www", "wiki"]
        .map(|host| format!("{{domain: {host}.example.com, service: web, port: 80}}"));
    let settings = format!("routes: [{}]\n", routes.join(", "));
    shop::apply(&mut site.cluster, &settings, COMPOSE).unwrap();

    let (state, now) = (&site.cluster.state, site.cluster.now);
    let goals = site.follower.due(state, &BTreeSet::new(), now);
    let plan = ZonePlan::new(state, &goals[0], &site.records, now).unwrap();
    let batches = plan.batches();
    assert_eq!((batches[0].len(), batches[1][0].as_str()), (2, NAME));
}

#[test]
fn attempt_is_overtaken_by_a_second_loss() {
    let mut site = Site::managed();
    let zone = jaco_core::id::Domain::new("example.com");
    let is_overtaken = |site: &mut Site, seconds| {
        let now = site.cluster.now + Duration::from_secs(seconds);
        site.follower
            .due(&site.cluster.state, &[zone.clone()].into(), now);
        site.follower.is_overtaken(&zone)
    };

    site.lose("n2");
    assert!(!is_overtaken(&mut site, 0));
    assert!(is_overtaken(&mut site, 4));
}
