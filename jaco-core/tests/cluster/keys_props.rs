//! Rotation of the CA and the state key, with arbitrary outages and leader changes.

use std::assert_matches;
use std::collections::BTreeMap;
use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::backup::destination::{Bucket, Destination, SECRET_KEY};
use jaco_core::cluster::incidents::ReceiverKind;
use jaco_core::cluster::node::NodeCondition;
use jaco_core::cluster::registry_logins::RegistryName;
use jaco_core::cluster::state::Cluster as Formed;
use jaco_core::cluster::volume_copies::{CopyStep, STORE_PASSWORD, SnapshotStore};
use jaco_core::id::{NodeName, ReceiverName};
use jaco_core::members::keys::{
    CERTIFICATE_LIFETIME, HeldKeys, KeyAction, KeyStep, OwnKeys, Task, ca_name,
    pending_key_actions, renew_at, resealed, sealed_values, tasks,
};
use jaco_core::members::view::keys::rotations;
use jaco_core::time::Timestamp;
use jaco_testkit::builders::{Cluster, capacity, node_report};
use proptest::prelude::*;

/// A model of one member's keys. A CA certificate is its name on a line, a cross-signature is
/// `<signer>><successor>`, and an encrypted value is `<state key>:<name>`.
#[derive(Clone, Debug)]
struct Member {
    trusted: Vec<String>,
    /// The chain after the member's own certificate, whose last CA signed that certificate.
    chain: String,
    state_keys: Vec<String>,
    sealed_with: Option<String>,
    is_up: bool,
}

impl Member {
    fn has_stale(&self, cluster: &Cluster) -> bool {
        let newest = format!("{}:", self.state_keys[0]);
        let is_stale = |sealed: &str| !sealed.starts_with(&newest);
        sealed_values(&cluster.state).any(|value| is_stale(value.sealed))
    }

    fn own(&self, cluster: &Cluster) -> OwnKeys {
        OwnKeys {
            held: HeldKeys {
                ca: ca_name(self.chain.lines().last().unwrap_or_default()),
                state_keys: self.state_keys.clone(),
            },
            trusted: self.trusted.clone(),
            chain: self.chain.clone(),
            valid: (cluster.now, cluster.now + CERTIFICATE_LIFETIME),
            sealed_with: self.sealed_with.clone(),
            has_stale: self.has_stale(cluster),
        }
    }

    /// Returns true if this member accepts the other's certificate chain.
    fn accepts(&self, other: &Member) -> bool {
        let mut ca = other.chain.lines().last().unwrap_or_default();
        loop {
            if self.trusted.iter().any(|trusted| trusted.trim() == ca) {
                return true;
            }
            let signed = |line: &'_ str| line.split_once('>').is_some_and(|(_, it)| it == ca);
            let cross = other.chain.lines().find(|line| signed(line));
            match cross.and_then(|cross| cross.split_once('>')) {
                Some((signer, _)) => ca = signer,
                None => return false,
            }
        }
    }
}

struct World {
    cluster: Cluster,
    members: BTreeMap<String, Member>,
    leader: String,
    made: u32,
}

impl World {
    fn of(nodes: usize) -> Self {
        let mut cluster = Cluster::of(nodes);
        let formed = cluster.state.cluster.as_mut().expect("formed");
        "ca-0\n".clone_into(&mut formed.ca_cert);
        "key-0:ca-key".clone_into(&mut formed.ca_key_sealed);
        cluster.must(Command::RegistryLogin {
            registry: RegistryName::parse("r.example").expect("a registry"),
            username: "ci".to_owned(),
            password_sealed: "key-0:registry r.example".to_owned(),
        });
        cluster.must(Command::ReceiverSet {
            name: ReceiverName::new("ops"),
            kind: ReceiverKind::Slack,
            address_sealed: "key-0:receiver ops".to_owned(),
        });
        cluster.must(Command::VolumeCopies(CopyStep::SetStore(SnapshotStore {
            destination: Destination::Bucket(Bucket {
                name: "backups".to_owned(),
                folder: String::new(),
                region: "eu-central-1".to_owned(),
                endpoint: String::new(),
                is_virtual_host: true,
                access_key: "user".to_owned(),
                secret_key_sealed: format!("key-0:{SECRET_KEY}"),
            }),
            password_sealed: format!("key-0:{STORE_PASSWORD}"),
        })));
        let member = Member {
            trusted: vec!["ca-0\n".to_owned()],
            chain: "ca-0\n".to_owned(),
            state_keys: vec!["key-0".to_owned()],
            sealed_with: Some("key-0".to_owned()),
            is_up: true,
        };
        let names = (1..=nodes).map(|number| format!("n{number}"));
        let members = names.map(|name| (name, member.clone())).collect();
        let leader = "n1".to_owned();
        let mut world = Self {
            cluster,
            members,
            leader,
            made: 0,
        };
        let names: Vec<String> = world.members.keys().cloned().collect();
        names.iter().for_each(|name| world.report(name));
        world
    }

    fn formed(&self) -> &Formed {
        self.cluster.state.cluster.as_ref().expect("formed")
    }

    fn report(&mut self, name: &str) {
        let mut report = Box::new(node_report(name, capacity()));
        report.keys = self.members[name].own(&self.cluster).held;
        let node = NodeName::new(name);
        self.cluster.must(Command::NodeReport { node, report });
    }

    fn turn_to(&mut self, name: &str, is_up: bool) {
        self.members.get_mut(name).expect("a member").is_up = is_up;
        let condition = if is_up {
            NodeCondition::Reachable
        } else {
            NodeCondition::Unreachable
        };
        let node = NodeName::new(name);
        self.cluster
            .must(Command::NodeCondition { node, condition });
    }

    /// Performs a member's pending key actions. Returns true if there were any.
    fn act(&mut self, name: &str) -> bool {
        let own = self.members[name].own(&self.cluster);
        let now = self.cluster.now;
        let (chain, trusted) = (self.formed().chain(), self.formed().trusted_cas());
        let duties = pending_key_actions(self.formed(), &own, now);
        for duty in &duties {
            let others = self.members.values().filter(|other| other.is_up);
            let gives = |key: &String| others.clone().any(|it| it.state_keys.contains(key));
            let given = match duty {
                KeyAction::Fetch(key) => gives(key),
                _ => true,
            };
            let member = self.members.get_mut(name).expect("a member");
            match duty {
                KeyAction::Fetch(key) if given => member.state_keys.push(key.clone()),
                KeyAction::Fetch(_) => return false,
                KeyAction::SealWith(key) => {
                    member.state_keys.sort_by_key(|held| held != key);
                    member.sealed_with = Some(key.clone());
                }
                KeyAction::Forget(but) => {
                    let newest = member.state_keys[0].clone();
                    let stays = |key: &String| *key == newest || Some(key) == but.as_ref();
                    member.state_keys.retain(stays);
                }
                KeyAction::Trust => member.trusted.clone_from(&trusted),
                KeyAction::Certificate => member.chain.clone_from(&chain),
            }
        }
        if !duties.is_empty() {
            self.report(name);
        }
        let led = name == self.leader && self.lead(name);
        led || !duties.is_empty()
    }

    fn lead(&mut self, name: &str) -> bool {
        let own = self.members[name].own(&self.cluster);
        let tasks = tasks(&self.cluster.state, &own);
        for task in &tasks {
            self.made += 1;
            let made = self.made;
            let member = self.members.get_mut(name).expect("a member");
            let newest = member.state_keys[0].clone();
            let step = match task {
                Task::MakeCa => {
                    let before = self.formed().ca_cert.trim().to_owned();
                    Some(KeyStep::CaMade {
                        cert: format!("ca-{made}\n"),
                        key_sealed: format!("{newest}:ca-key"),
                        cross: format!("{before}>ca-{made}\n"),
                    })
                }
                Task::MakeStateKey => {
                    let name = format!("key-{made}");
                    member.state_keys.push(name.clone());
                    Some(KeyStep::StateKeyMade { name })
                }
                Task::Reseal => resealed(&self.cluster.state, |name, sealed| {
                    let new = format!("{newest}:{name}");
                    (new != sealed).then_some(new)
                }),
                Task::Commit(step) => Some(step.clone()),
            };
            if let Some(step) = step {
                self.cluster.must(Command::KeyStep(step));
            }
        }
        if !tasks.is_empty() {
            self.report(name);
        }
        !tasks.is_empty()
    }

    fn check(&self) -> Result<(), TestCaseError> {
        for (name, member) in &self.members {
            for (other, shown) in &self.members {
                let accepts = member.accepts(shown);
                prop_assert!(accepts, "{name} rejects {other}: {member:?} {shown:?}");
            }
        }
        Ok(())
    }
}

#[derive(Clone, Debug)]
enum Event {
    Rotate { ca: bool, state_key: bool },
    Down(usize),
    Up(usize),
    Lead(usize),
    Act(usize),
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        1 => (any::<bool>(), any::<bool>())
            .prop_map(|(ca, state_key)| Event::Rotate { ca, state_key }),
        1 => (0..5usize).prop_map(Event::Down),
        1 => (0..5usize).prop_map(Event::Up),
        1 => (0..5usize).prop_map(Event::Lead),
        8 => (0..5usize).prop_map(Event::Act),
    ]
}

proptest! {
    #[test]
    fn rotation_keeps_trust_and_retires_old_keys(
        nodes in 1..5usize,
        events in prop::collection::vec(event(), 0..60),
    ) {
        let mut world = World::of(nodes);
        let name = |number: usize| format!("n{}", number % nodes + 1);
        for event in events {
            match event {
                Event::Rotate { ca, state_key } => {
                    world.cluster.must(Command::RotateKeys { ca, state_key });
                }
                Event::Down(number) if name(number) != world.leader => {
                    world.turn_to(&name(number), false);
                }
                Event::Down(_) => {}
                Event::Up(number) => world.turn_to(&name(number), true),
                Event::Lead(number) if world.members[&name(number)].is_up => {
                    world.leader = name(number);
                }
                Event::Act(number) if world.members[&name(number)].is_up => {
                    world.act(&name(number));
                }
                Event::Lead(_) | Event::Act(_) => {}
            }
            world.check()?;
        }
        let names: Vec<String> = world.members.keys().cloned().collect();
        names.iter().for_each(|name| world.turn_to(name, true));
        let mut rounds = 0;
        while names.iter().filter(|name| world.act(name)).count() > 0 {
            rounds += 1;
            prop_assert!(rounds < 50, "the rotation does not end");
            world.check()?;
        }
        prop_assert_eq!(rotations(&world.cluster.state), vec![]);
        let formed = world.formed();
        for member in world.members.values() {
            prop_assert_eq!(&member.trusted, &vec![formed.ca_cert.clone()]);
            prop_assert!(member.chain.ends_with(&formed.ca_cert));
            prop_assert_eq!(member.state_keys.len(), 1);
            prop_assert!(!member.has_stale(&world.cluster));
        }
    }
}

#[test]
fn certificate_renews_at_two_thirds_or_sixty_days() {
    let day = Duration::from_secs(86_400);
    let at = |life: u32| renew_at((Timestamp(0), Timestamp(0) + day * life));
    assert_eq!(at(90), Timestamp(0) + day * 60);
    assert_eq!(at(3), Timestamp(0) + day * 2);
    assert_eq!(at(3650), Timestamp(0) + day * 60);
}

#[test]
fn removing_compromised_node_rotates_every_key() {
    let mut world = World::of(3);
    let node = NodeName::new("n3");
    world.cluster.must(Command::NodeRemove {
        node,
        force: true,
        is_compromised: true,
    });
    let stolen = world.members.remove("n3").expect("a member");
    for _ in 0..20 {
        world.act("n1");
        world.act("n2");
    }
    assert!(rotations(&world.cluster.state).is_empty());
    for member in world.members.values() {
        assert!(!member.accepts(&stolen), "its CA is not trusted any more");
        assert!(
            !stolen.accepts(member),
            "no chain links the old CA to the new one"
        );
        assert!(
            member
                .state_keys
                .iter()
                .all(|key| !stolen.state_keys.contains(key))
        );
    }
    assert!(!stolen.state_keys.iter().any(|key| {
        let prefix = format!("{key}:");
        sealed_values(&world.cluster.state).any(|value| value.sealed.starts_with(&prefix))
    }));
}

#[test]
fn leader_replaces_a_next_key_that_no_member_has() {
    let mut state = Cluster::of(3).state;
    state.cluster.as_mut().unwrap().keys.next_state_key = Some("lost".to_owned());
    let own = OwnKeys {
        held: Default::default(),
        trusted: Vec::new(),
        chain: String::new(),
        valid: Default::default(),
        sealed_with: None,
        has_stale: false,
    };

    assert_matches!(tasks(&state, &own)[..], [Task::MakeStateKey]);
}
