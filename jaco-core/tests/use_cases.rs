//! Tests the API use cases on a follower that lags behind its leader.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::access::{Caller, Rights, Role};
use jaco_core::cluster::command::ApplyOrigin;
use jaco_core::cluster::one_off::OneOffRequest;
use jaco_core::cluster::sources::GitSource;
use jaco_core::cluster::variables::VariableChange;
use jaco_core::cluster::way_back::{RollbackOrder, RollbackScope};
use jaco_core::cluster::{ClusterState, Command, Outcome, Proposal};
use jaco_core::deployments::view::changes::AppliedRevision;
use jaco_core::deployments::view::revision_diff::RevisionRange;
use jaco_core::deployments::view::source_commits::CommitPlan;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::forecast::Forecast;
use jaco_core::hash::sha256_hex;
use jaco_core::health::view::usage_history::UsageHistory;
use jaco_core::id::{DeploymentName, NodeName, ReplicaId, ServiceName};
use jaco_core::images::building::NodeBuild;
use jaco_core::images::layers::{ImageOffer, LayerPush};
use jaco_core::images::push::PushedImage;
use jaco_core::images::view::image::ImagePush;
use jaco_core::images::view::image_transfer::PushPlan;
use jaco_core::manifest::Bundle;
use jaco_core::manifest::schedule::{Concurrency, Schedule};
use jaco_core::manifest::spec::{DeploymentSpec, FileKind};
use jaco_core::members::fork::ClusterFork;
use jaco_core::notice::Notice;
use jaco_core::ports::consensus::ConsensusStatus;
use jaco_core::ports::container_exec::{ExecInputs, ExecOutputs, ExecRequest};
use jaco_core::ports::container_logs::{LogLines, LogOptions};
use jaco_core::ports::container_runtime::{Archive, ImageEvents};
use jaco_core::ports::control_plane::{DeployOptions, DeploymentCalls, Parts, StateCalls};
use jaco_core::ports::{NodeApi, NodeError, RuntimeError};
use jaco_core::secret::Secret;
use jaco_core::use_cases::way_back::roll_back;
use jaco_core::use_cases::{Offload, PlanQuery, SameThread, UseCases, variables};
use jaco_testkit::builders::{Cluster, deployment, service};

use crate::dns_records::Site;
use crate::support::binds::run;
use crate::support::shop::{command, running};
use crate::support::{Project, texts};

const FROM_CLUSTER: &str = "deployment: shop\nenvironment: [cluster]";
const COMPOSE: &str = "services: {web: {image: nginx, deploy: {replicas: 2}}}";

fn to_revision(to: Option<u64>) -> RollbackOrder {
    RollbackOrder::new(shop(), RollbackScope::Revision, to)
}

#[test]
fn scale_reports_the_new_count_despite_lag() {
    let applied = Follower::new().scale_web(3);
    assert_eq!((applied.revision, applied.changed), (2, true));
    assert_eq!(applied.changes[0].replicas, Some([1, 3]));
}

#[test]
fn plan_of_a_loss_describes_what_clients_see() {
    let manual = |addresses| {
        let mut site = Site::unmanaged();
        site.resolve(addresses);
        site
    };

    for (site, lost, expected) in [
        (
            manual("192.0.2.2"),
            "n2",
            "all clients would fail until you",
        ),
        (
            manual("192.0.2.2 192.0.2.3"),
            "n2",
            "some clients would wait",
        ),
        (manual("192.0.2.3"), "n2", "no client is sent to n2"),
        (manual("198.51.100.1"), "n2", "load balancer"),
        (Site::managed(), "n2", "until JACO has changed the records"),
        // This is the only voter.
        (Site::managed(), "n1", "until you"),
    ] {
        let node = Follower::new();
        *node.local.lock().unwrap() = site.cluster.state;
        let clients = |caller: &Caller| {
            let query = PlanQuery {
                lose: Some(lost.into()),
                ..PlanQuery::default()
            };
            ready(node.plan(caller, query, &CountingExecutor::default()))
                .unwrap()
                .clients
                .concat()
        };
        assert!(clients(&root()).contains(expected), "{}", clients(&root()));

        let mut limited = root();
        limited.rights.deployments = Some(["blog".into()].into());
        assert_eq!(clients(&limited), "");
    }
}

#[test]
fn plan_of_a_loss_covers_adopted_names_and_ports() {
    let site = Site::with_mail(Some(25));
    let query = PlanQuery {
        lose: Some(site.mail_node().as_str().into()),
        ..PlanQuery::default()
    };
    let node = Follower::new();
    *node.local.lock().unwrap() = site.cluster.state;

    let plan = ready(node.plan(&root(), query, &CountingExecutor::default())).unwrap();
    assert!(plan.clients[0].starts_with("shop.example.com: all clients would fail"));
    assert!(plan.clients[1].starts_with("port 25: all clients would fail"));
}

#[test]
fn scale_to_the_same_count_creates_no_revision() {
    let applied = Follower::new().scale_web(1);
    assert_eq!((applied.revision, applied.changed), (1, false));
}

#[test]
fn rollback_picks_its_target_from_the_leaders_state() {
    let node = Follower::new();
    let stale = node.local.lock().unwrap().clone();
    node.scale_web(2);
    node.scale_web(3);
    *node.local.lock().unwrap() = stale;
    let error = ready(roll_back(&node, &root(), &to_revision(None))).unwrap_err();
    assert_eq!(error.details["revisions"], "1, 2, 3");
    let applied = ready(roll_back(&node, &root(), &to_revision(Some(2)))).unwrap();
    assert_eq!(applied.changes[0].replicas, Some([3, 2]));
    let applied = ready(roll_back(&node, &root(), &to_revision(Some(1)))).unwrap();
    assert_eq!(applied.changes[0].replicas, Some([2, 1]));
}

#[test]
fn rollback_to_another_volume_must_be_accepted() {
    let files = |key: &str| {
        format!("services: {{app: {{image: a, volumes: ['{key}:/d']}}}}\nvolumes: {{{key}: {{}}}}")
    };
    let mut cluster = running("", &files("old"));
    run(&mut cluster, command("", &files("new")));
    let node = Follower::new();
    *node.leader.lock().unwrap() = cluster.state;

    let mut order = to_revision(Some(1));
    let error = ready(roll_back(&node, &root(), &order)).unwrap_err();
    assert_eq!(error.code, ErrorCode::LossNotAccepted);

    order.terms.accepted.insert("app".to_owned());
    ready(roll_back(&node, &root(), &order)).unwrap();
}

#[test]
fn rollback_checks_rights_before_revisions() {
    let node = Follower::new();
    let code = |caller| {
        ready(roll_back(&node, &caller, &to_revision(None)))
            .unwrap_err()
            .code
    };
    assert_eq!(code(root()), ErrorCode::NoPreviousRevision);
    assert_eq!(code(reader()), ErrorCode::PermissionDenied);
}

#[test]
fn restart_creates_a_revision_for_a_known_service() {
    let node = Follower::new();
    let restart = |name| ready(node.restart(&root(), &shop(), Some(ServiceName::new(name)), false));
    assert_eq!(restart("web").unwrap().revision, 2);
    assert_eq!(restart("db").unwrap_err().code, ErrorCode::ServiceNotFound);
}

#[test]
fn run_now_starts_only_scheduled_services() {
    let node = Follower::new();
    let run = |name| ready(node.run_now(&root(), &shop(), ServiceName::new(name)));
    assert_eq!(run("web").unwrap_err().code, ErrorCode::ValidationFailed);
    let replica = run("job").unwrap().replica;
    let state = node.leader.lock().unwrap();
    assert!(
        state.deployments[&shop()]
            .one_offs
            .values()
            .any(|run| run.replica == replica)
    );
}

#[test]
fn plan_offloads_its_work_and_writes_nothing() {
    let (node, executor) = (Follower::new(), CountingExecutor::default());
    let index = node.last_index();
    let forecast = ready(node.plan(&root(), blog(), &executor)).unwrap();
    assert_eq!((forecast.revision, forecast.placed.len()), (Some(1), 2));
    assert_eq!(texts(&forecast.notices), ["pinned"]);
    assert_eq!(*executor.0.lock().unwrap(), 2, "parsing and predicting");
    assert_eq!(node.last_index(), index);
}

#[test]
fn plan_places_nothing_after_the_loss_of_the_majority() {
    for (lost, has_majority) in [("n1", false), ("n2", true)] {
        let query = PlanQuery {
            lose: Some(lost.into()),
            ..blog()
        };
        let forecast =
            ready(Follower::new().plan(&root(), query, &CountingExecutor::default())).unwrap();

        assert_eq!(forecast.placed.is_empty(), !has_majority);
        assert_eq!(
            texts(&forecast.notices).concat().contains("no majority"),
            !has_majority
        );
    }
}

#[test]
fn plan_rejects_a_deployment_outside_the_callers_scope() {
    let mut caller = reader();
    caller.rights.deployments = Some(BTreeSet::from(["shop".into()]));
    let planned = ready(Follower::new().plan(&caller, blog(), &CountingExecutor::default()));
    assert_eq!(planned.unwrap_err().code, ErrorCode::PermissionDenied);
}

#[test]
fn showing_secrets_needs_the_deploy_role_and_is_audited() {
    let node = Follower::new();
    let state = ready(node.state(false)).unwrap();
    let describe =
        |caller, secrets| ready(node.describe(&caller, &state, &shop(), secrets, &SameThread));
    describe(reader(), false).unwrap();
    assert_eq!(
        describe(reader(), true).unwrap_err().code,
        ErrorCode::PermissionDenied
    );
    assert_eq!(node.last_index(), state.index);
    describe(root(), true).unwrap();
    let leader = node.leader.lock().unwrap();
    assert_eq!(leader.audit.last().unwrap().kind.as_str(), "secrets_shown");
}

#[test]
fn redaction_is_offloaded() {
    let node = Follower::new();
    node.scale_web(2);
    let state = ready(node.state(true)).unwrap();
    let executor = CountingExecutor::default();
    let range = RevisionRange::default();

    ready(node.describe(&reader(), &state, &shop(), false, &executor)).unwrap();
    ready(node.diff(&reader(), &state, &shop(), range, false, &executor)).unwrap();
    assert_eq!(*executor.0.lock().unwrap(), 2);
}

#[test]
fn bad_variables_change_nothing() {
    let node = Follower::new();
    let index = node.last_index();

    for (name, value) in [
        ("1A", "a"),
        ("A=B", "a"),
        ("", "a"),
        ("A", "\0"),
        ("A", &"a".repeat(256 << 10)),
    ] {
        assert_eq!(
            node.set_variable(name, value).unwrap_err().details["field"],
            "variables"
        );
    }
    assert_eq!(node.last_index(), index);
    node.set_variable("log.file-size", "1").unwrap();
}

#[test]
fn reader_plans_with_variables_that_it_cannot_read() {
    let compose = "services: {web: {image: 'web:$TAG', environment: ['URL=db://$KEY/a'], \
                   command: serve $KEY, secrets: [key]}}\nsecrets: {key: {environment: KEY}}";
    let node = Follower::new();
    node.set_variable("TAG", "1").unwrap();
    node.set_variable("KEY", "hunter\"2\"").unwrap();
    assert!(ready(variables::list(&node, &reader(), &shop(), true)).is_err());

    let resolved = node.project(true).resolve(FROM_CLUSTER, compose);
    let apply = Command::Apply {
        bundle: Arc::new(resolved.bundle.unwrap()),
        spec: Arc::new(resolved.spec.unwrap()),
        origin: ApplyOrigin::Files,
    };
    ready(node.write(&root(), apply)).unwrap();

    let bundle = node
        .project(false)
        .resolve(FROM_CLUSTER, compose)
        .bundle
        .unwrap();
    let plan = node.plan_as_reader(&bundle).unwrap();
    assert_eq!((plan.current_revision, plan.revision), (Some(2), Some(2)));

    node.set_variable("KEY", "hunter3").unwrap();
    let plan = node.plan_as_reader(&bundle).unwrap();
    assert_eq!(plan.changes[0].keys, ["command", "environment", "mounts"]);
    assert!(plan.changed_variables["web"].contains("URL"));
}

#[test]
fn plan_of_a_reader_never_shows_a_value() {
    let node = Follower::new();
    node.set_variable("KEY", "hunter'2").unwrap();
    let project = node.project(false);
    let mut bundle = project.resolve(FROM_CLUSTER, COMPOSE).bundle.unwrap();
    let placeholder = &project.inputs.cluster.unwrap()["KEY"];

    for keys in [
        "environment: [%=1]",
        "environment: {%: a}",
        "command: %",
        "ports: [%]",
        "networks: [%]",
        "volumes: ['/%:/a']",
        "healthcheck: {test: [%]}",
    ] {
        bundle.compose =
            format!("services: {{web: {{image: a, {keys}}}}}").replace('%', placeholder);
        let answer = format!("{:?}", node.plan_as_reader(&bundle));
        assert!(!answer.contains("hunter"), "{answer}");
    }
}

#[test]
fn plan_reports_a_taken_domain_only_to_a_deployer() {
    let routes = "routes: [{domain: shop.test, service: web, port: 80}]";
    let node = Follower::new();
    *node.local.lock().unwrap() = crate::support::shop::running(routes, COMPOSE).state;

    let bundle = Bundle {
        jaco: format!("deployment: blog\n{routes}"),
        compose: COMPOSE.to_owned(),
        ..Bundle::default()
    };
    let plan_as = |role| {
        let mut caller = reader();
        caller.rights.role = role;
        caller.rights.deployments = Some(["blog".into()].into());
        node.plan_as(&caller, &bundle)
    };

    let refusal = plan_as(Role::Deploy).unwrap_err();
    assert_eq!(refusal.details["owner"], "shop");
    assert!(plan_as(Role::Read).is_ok());
}

fn shop() -> DeploymentName {
    DeploymentName::new("shop")
}

fn blog() -> PlanQuery {
    let bundle = Bundle {
        jaco: "deployment: blog\n".to_owned(),
        compose: COMPOSE.to_owned(),
        ..Bundle::default()
    };
    PlanQuery {
        bundle: Some(bundle.clone()),
        ..PlanQuery::default()
    }
}

pub fn root() -> Caller {
    Caller::local(NodeName::new("n1"), 0, "root".to_owned())
}

fn reader() -> Caller {
    Caller {
        rights: Rights::of(Role::Read),
        ..root()
    }
}

fn ready<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(value) => value,
        Poll::Pending => panic!("the fakes never wait"),
    }
}

#[derive(Default)]
struct CountingExecutor(Mutex<usize>);

#[async_trait]
impl Offload for CountingExecutor {
    async fn offload<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        *self.0.lock().unwrap() += 1;
        work()
    }
}

/// A node whose local state catches up only on a consistent read.
struct Follower {
    leader: Mutex<ClusterState>,
    local: Mutex<ClusterState>,
    blobs: Mutex<BTreeMap<String, Vec<u8>>>,
}

impl Follower {
    fn new() -> Self {
        let mut job = service(0, "job");
        job.schedule = Some(Schedule {
            timeout: None,
            cron: "0 3 * * *".to_owned(),
            timezone: "UTC".to_owned(),
            concurrency: Concurrency::Forbid,
        });
        let mut cluster = Cluster::of(2);
        cluster
            .deploy(deployment(
                "shop",
                [("web", service(1, "web")), ("job", job)],
            ))
            .unwrap();
        Self {
            leader: Mutex::new(cluster.state.clone()),
            local: Mutex::new(cluster.state),
            blobs: Mutex::default(),
        }
    }

    fn scale_web(&self, replicas: u32) -> AppliedRevision {
        ready(self.scale(&root(), &shop(), vec![("web".into(), replicas)])).unwrap()
    }

    fn set_variable(&self, name: &str, value: &str) -> Result<(), Error> {
        let change = VariableChange::new(
            [(name.to_owned(), value.to_owned())].into(),
            BTreeSet::new(),
        );
        ready(variables::change(self, &root(), &shop(), &change)).map(drop)
    }

    /// Returns a project with the values of the variables, or with their placeholders.
    fn project(&self, show_secrets: bool) -> Project {
        let list = ready(variables::list(self, &root(), &shop(), show_secrets)).unwrap();
        let state = ready(self.state(true)).unwrap();
        let current = ready(self.describe(&reader(), &state, &shop(), false, &SameThread)).unwrap();

        let mut project = Project::default();
        project.inputs.cluster = Some(list.into_values());
        project.inputs.current_compose = (!show_secrets).then_some(current.compose);
        project
    }

    fn plan_as_reader(&self, bundle: &Bundle) -> Result<Forecast, Error> {
        self.plan_as(&reader(), bundle)
    }

    fn plan_as(&self, caller: &Caller, bundle: &Bundle) -> Result<Forecast, Error> {
        let query = PlanQuery {
            bundle: Some(bundle.clone()),
            ..PlanQuery::default()
        };
        ready(self.plan(caller, query, &CountingExecutor::default()))
    }

    fn last_index(&self) -> u64 {
        self.leader.lock().unwrap().index
    }
}

#[async_trait]
impl StateCalls for Follower {
    fn node(&self) -> NodeName {
        unreachable!()
    }

    async fn state(&self, consistent: bool) -> Result<Arc<ClusterState>, Error> {
        let mut local = self.local.lock().unwrap();
        if consistent {
            *local = self.leader.lock().unwrap().clone();
        }
        Ok(Arc::new(local.clone()))
    }

    fn consensus(&self) -> ConsensusStatus {
        ConsensusStatus {
            voters: [1].into(),
            ..ConsensusStatus::default()
        }
    }

    async fn changed_after(&self, _: u64) {
        unreachable!()
    }

    async fn contents(&self, _: BTreeSet<String>) -> BTreeMap<String, Vec<u8>> {
        self.blobs.lock().unwrap().clone()
    }

    async fn exec(
        &self,
        _: &ReplicaId,
        _: &ExecRequest,
        _: Box<dyn ExecInputs>,
    ) -> Result<Box<dyn ExecOutputs>, RuntimeError> {
        unreachable!()
    }

    async fn logs(&self, _: &ReplicaId, _: &LogOptions) -> Result<Box<dyn LogLines>, RuntimeError> {
        unreachable!()
    }

    fn fork(&self) -> Option<ClusterFork> {
        None
    }

    async fn unreachable_nodes(&self) -> BTreeSet<NodeName> {
        BTreeSet::new()
    }

    async fn fetch_blob(&self, hash: &str) -> Option<Vec<u8>> {
        self.contents([hash.to_owned()].into()).await.remove(hash)
    }

    async fn usage_history(
        &self,
        _caller: &Caller,
        _range: Duration,
    ) -> Result<UsageHistory, Error> {
        Ok(UsageHistory::default())
    }

    fn node_api(&self, _node: &NodeName) -> Result<Arc<dyn NodeApi>, NodeError> {
        Err(NodeError::NotFound)
    }
}

#[async_trait]
impl DeploymentCalls for Follower {
    async fn write(&self, caller: &Caller, command: Command) -> Result<Outcome, Error> {
        let mut state = self.leader.lock().unwrap();
        let proposal = Proposal {
            at: state.clock,
            author: caller.author.clone(),
            command,
        };
        jaco_core::log::decide(&mut state, &proposal)
    }

    async fn run(
        &self,
        _: &Caller,
        _: (DeploymentName, ServiceName),
        _: OneOffRequest,
        _: Box<dyn ExecInputs>,
    ) -> Result<Box<dyn ExecOutputs>, Error> {
        unreachable!()
    }

    async fn missing(
        &self,
        _: &Caller,
        _: &DeploymentName,
        _: BTreeSet<String>,
    ) -> Result<BTreeSet<String>, Error> {
        unreachable!()
    }

    async fn send(&self, _: &Caller, _: Vec<u8>) -> Result<(), Error> {
        unreachable!()
    }

    async fn deploy(
        &self,
        _: &Caller,
        _: Bundle,
        _: DeployOptions,
    ) -> Result<AppliedRevision, Error> {
        unreachable!()
    }

    async fn store_blob(&self, _: &Caller, bytes: Vec<u8>) -> Result<String, Error> {
        let hash = sha256_hex(&bytes);
        self.blobs.lock().unwrap().insert(hash.clone(), bytes);
        Ok(hash)
    }

    async fn set_file(
        &self,
        caller: &Caller,
        kind: FileKind,
        name: String,
        bytes: Vec<u8>,
    ) -> Result<(), Error> {
        let size = bytes.len() as u64;
        let hash = self.store_blob(caller, bytes).await?;

        self.write(
            caller,
            Command::FileSet {
                kind,
                name,
                hash,
                size,
            },
        )
        .await
        .map(drop)
    }

    async fn uploaded(&self) -> Result<BTreeSet<String>, Error> {
        unreachable!()
    }

    async fn push_image(&self, _: PushedImage, _: Box<dyn Parts>) -> Result<ImagePush, Error> {
        unreachable!()
    }

    async fn pin_images(
        &self,
        _: &Caller,
        _: &ClusterState,
        _: &mut DeploymentSpec,
        _: bool,
    ) -> Vec<Notice> {
        vec![Notice::Rendered("pinned".to_owned())]
    }

    async fn rehearse(
        &self,
        _caller: &Caller,
        _name: DeploymentName,
        _bundle: Option<Bundle>,
        _pull: bool,
    ) -> Result<AppliedRevision, Error> {
        Err(Error::internal("this control plane cannot rehearse"))
    }

    async fn add_source(
        &self,
        _caller: &Caller,
        _name: &DeploymentName,
        _source: GitSource,
        _credential: Option<Secret>,
    ) -> Result<(), Error> {
        Err(Error::internal("this control plane cannot read git"))
    }

    async fn plan_head(
        &self,
        _caller: &Caller,
        _name: &DeploymentName,
    ) -> Result<CommitPlan, Error> {
        Err(Error::internal("this control plane cannot read git"))
    }

    async fn registry_digests(
        &self,
        _images: BTreeSet<String>,
    ) -> Result<BTreeMap<String, Result<String, String>>, Error> {
        Err(Error::internal(
            "this control plane cannot query registries",
        ))
    }

    async fn plan_push(&self, _caller: &Caller, _offer: &ImageOffer) -> Result<PushPlan, Error> {
        Err(Error::internal("this control plane cannot push layers"))
    }

    async fn push_layers(
        &self,
        _caller: &Caller,
        _push: LayerPush,
        _parts: Box<dyn Parts>,
        _events: &dyn ImageEvents,
    ) -> Result<ImagePush, Error> {
        Err(Error::internal("this control plane cannot push layers"))
    }

    async fn build_image(
        &self,
        _caller: &Caller,
        _build: &NodeBuild,
        _context: Box<dyn Archive>,
        _events: &dyn ImageEvents,
    ) -> Result<ImageOffer, Error> {
        Err(Error::internal("this control plane cannot build images"))
    }
}
