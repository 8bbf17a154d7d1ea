//! Changes of variables and `jaco undelete`, which act on a release without its files.

use std::collections::{BTreeMap, BTreeSet};

use jaco_core::access::Caller;
use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::Maintenance;
use jaco_core::cluster::update_action::UpdateAction;
use jaco_core::cluster::variables::VariableChange;
use jaco_core::cluster::way_back::{RollbackOrder, RollbackScope, RollbackTarget};
use jaco_core::deployments::way_back::plan::KeptValue;
use jaco_core::error::Error;
use jaco_core::id::DeploymentName;
use jaco_core::notice::Notice;
use jaco_core::ports::control_plane::DeployOptions;
use jaco_core::status::verdict::verdict;
use jaco_core::use_cases::{UseCases, releases, way_back};
use jaco_daemon::Daemon;
use jaco_testkit::builders::serving_images;
use jaco_testkit::fakes::Behaviour;
use jaco_testkit::manifests::Sample;

use crate::support::{Shop, pass_a_minute};

const JACO: &str = "
deployment: shop
environment: [cluster]
routes: [{domain: shop.test, service: web, port: 80, tls: off}]
";
const CANARY: &str = "services: [{name: web, rollout: {canary: 10}}]";
const WEB: &str = "services: {web: {image: 'web:TAG', environment: [KEY]}}";
const WITH_DATABASE: &str = "
services:
  web: {image: 'web:TAG', depends_on: [db]}
  db: {image: 'db:TAG', volumes: ['db:/db']}
volumes: {db: {}}
";
const WITH_JOB: &str = "
services:
  web: {image: 'web:TAG', depends_on: {job: {condition: service_completed_successfully}}}
  job: {image: 'job:TAG', restart: 'no', depends_on: [db]}
  db: {image: 'db:1', volumes: ['db:/db']}
volumes: {db: {}}
";

/// An operator of `shop`. Each command has a minute to take effect.
struct Incident {
    shop: Shop,
    daemon: Daemon,
    root: Caller,
    name: DeploymentName,
}

impl Incident {
    /// Deploys version 1, and then version 2 with `settings`.
    async fn after_update(settings: &str, compose: &str) -> Self {
        let (shop, daemon) = Shop::running().await;
        let runtime = &shop.machine.runtime;
        for image in ["web:2", "db:1", "db:2"] {
            runtime.publish(image, Behaviour::Runs);
        }
        for image in ["job:1", "job:2"] {
            runtime.publish(image, Behaviour::Ends(0));
        }

        let root = Caller::local(daemon.control_plane().node(), 0, "root".to_owned());
        let incident = Self {
            shop,
            daemon,
            root,
            name: "shop".into(),
        };
        incident.apply("", &compose.replace("TAG", "1")).await;
        incident.apply(settings, &compose.replace("TAG", "2")).await;
        incident
    }

    async fn apply(&self, settings: &str, compose: &str) {
        self.apply_files(&format!("{JACO}{settings}"), compose)
            .await;
    }

    async fn apply_files(&self, jaco: &str, compose: &str) {
        let resolved = Sample::new("shop", compose)
            .with("jaco.yaml", jaco.to_owned())
            .with(".env", "KEY=0")
            .with_stored(BTreeMap::new())
            .resolve();

        let api = self.daemon.control_plane();
        api.deploy(
            &self.root,
            resolved.bundle.unwrap(),
            DeployOptions::default(),
        )
        .await
        .unwrap();
        pass_a_minute().await;
    }

    async fn write(&self, command: Command) {
        self.daemon
            .control_plane()
            .write(&self.root, command)
            .await
            .unwrap();
        pass_a_minute().await;
    }

    async fn set_key(&self, value: u32) -> Result<(), Error> {
        let values = [("KEY".to_owned(), value.to_string())];
        let change = VariableChange::new(values.into(), BTreeSet::new());

        releases::apply_variables(
            &*self.daemon.control_plane(),
            &self.root,
            &self.name,
            &change,
        )
        .await?;
        pass_a_minute().await;
        Ok(())
    }

    async fn go_back(&self) {
        let api = self.daemon.control_plane();

        way_back::roll_back(
            &*api,
            &self.root,
            &RollbackOrder::new(self.name.clone(), RollbackScope::Release, None),
        )
        .await
        .unwrap();
        pass_a_minute().await;
    }

    /// Returns the notices of the undelete.
    async fn delete_and_undelete(&self) -> Vec<String> {
        self.write(Command::Delete {
            deployment: self.name.clone(),
        })
        .await;
        assert!(self.shop.containers().await.is_empty());

        let api = self.daemon.control_plane();
        let order = RollbackOrder::of(self.name.clone(), RollbackTarget::Deleted);
        let applied = way_back::roll_back(&*api, &self.root, &order)
            .await
            .unwrap();
        pass_a_minute().await;
        applied.notices.iter().map(Notice::to_string).collect()
    }

    async fn roll_back_to(&self, revision: u64) {
        let api = self.daemon.control_plane();

        way_back::roll_back(
            &*api,
            &self.root,
            &RollbackOrder::new(self.name.clone(), RollbackScope::Revision, Some(revision)),
        )
        .await
        .unwrap();
        pass_a_minute().await;
    }

    fn variable(&self, name: &str) -> String {
        let state = self.shop.machine.state();

        state.deployments["shop"].spec().services["web"]
            .container
            .environment[name]
            .clone()
    }

    /// Returns the sorted images of the replicas that serve.
    fn images(&self) -> Vec<String> {
        serving_images(&self.shop.machine.state(), None)
    }
}

#[tokio::test(start_paused = true)]
async fn undelete_leaves_out_a_canary_but_not_its_database() {
    let incident = Incident::after_update(CANARY, WITH_DATABASE).await;
    assert_eq!(incident.images(), ["db:2", "web:1", "web:2"]);

    incident.delete_and_undelete().await;
    assert_eq!(incident.images(), ["db:2", "web:1"]);
}

#[tokio::test(start_paused = true)]
async fn undelete_runs_no_old_job_on_newer_data() {
    let incident = Incident::after_update("", WITH_JOB).await;
    incident.go_back().await;

    incident.delete_and_undelete().await;
    assert_eq!(incident.images(), ["db:1", "web:1"]);
    assert_eq!(incident.shop.containers().await.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn undelete_keeps_maintenance() {
    let incident = Incident::after_update("", WEB).await;
    let mode = Some(Maintenance {
        message: "Back soon".to_owned(),
        hold: None,
    });
    let api = incident.daemon.control_plane();
    api.set_maintenance(&incident.root, "shop".into(), mode.clone())
        .await
        .unwrap();

    assert_eq!(
        incident.delete_and_undelete().await,
        ["shop stays under maintenance"]
    );
    assert_eq!(
        incident.shop.machine.state().deployments["shop"].maintenance,
        mode
    );
}

#[tokio::test(start_paused = true)]
async fn new_variables_do_not_displace_the_previous_code() {
    let incident = Incident::after_update("", WEB).await;
    for value in 0..20 {
        incident.set_key(value).await.unwrap();
    }

    let state = incident.shop.machine.state();
    let order = RollbackOrder::new(incident.name.clone(), RollbackScope::Release, None);
    let plan = way_back::plan(&state, &order).unwrap();
    assert_eq!(plan.to, 1);
    assert_eq!(plan.kept, [KeptValue::Variable("KEY".to_owned())]);
}

#[tokio::test(start_paused = true)]
async fn variable_is_not_applied_to_a_canary_alone() {
    let incident = Incident::after_update(CANARY, WEB).await;
    let error = incident.set_key(1).await.unwrap_err();
    assert!(error.message.contains("only the canary"), "{error}");

    incident
        .write(Command::SteerUpdate(
            incident.name.clone(),
            UpdateAction::Abort,
        ))
        .await;
    incident.set_key(1).await.unwrap();
    assert_eq!(incident.images(), ["web:1"]);
}

#[tokio::test(start_paused = true)]
async fn stopped_deployment_starts_no_service_of_an_older_release() {
    let compose = "services: {web: {image: 'web:TAG'}, worker-TAG: {image: 'web:TAG'}}";
    let incident = Incident::after_update("", compose).await;
    let sizes = vec![("web".into(), 0), ("worker-2".into(), 0)];
    let api = incident.daemon.control_plane();
    api.scale(&incident.root, &incident.name, sizes)
        .await
        .unwrap();

    incident.go_back().await;
    assert!(incident.shop.containers().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn variable_is_not_tied_to_an_update_that_may_fail() {
    let incident = Incident::after_update("", WEB).await;
    let migrating = "
services:
  web: {image: 'web:1', environment: [KEY], pre_start: [{command: migrate}]}
";
    incident.apply("", migrating).await;
    let error = incident.set_key(1).await.unwrap_err();
    assert!(error.message.contains("update is in progress"), "{error}");

    incident
        .write(Command::SteerUpdate(
            incident.name.clone(),
            UpdateAction::Abort,
        ))
        .await;
    incident.set_key(1).await.unwrap();
    assert_eq!(incident.images(), ["web:2"]);
}

#[tokio::test(start_paused = true)]
async fn variable_does_not_fall_back_to_its_default() {
    let incident = Incident::after_update("", WEB).await;
    let api = incident.daemon.control_plane();
    let compose = "services: {web: {image: 'web:2', command: '${DB_PASS:-admin} ${LEVEL:-info}'}}";
    let deploy = async |variables: &str| {
        let resolved = Sample::new("shop", compose)
            .with(".env", variables)
            .resolve();
        pass_a_minute().await;
        api.deploy(
            &incident.root,
            resolved.bundle.unwrap(),
            DeployOptions::default(),
        )
        .await
    };
    deploy("DB_PASS=strong\nLEVEL=debug").await.unwrap();

    for (variables, lost) in [("LEVEL=debug", "DB_PASS"), ("DB_PASS=admin", "LEVEL")] {
        let error = deploy(variables).await.unwrap_err();
        assert_eq!(error.details["accept_loss"], lost, "{error}");
    }

    deploy("DB_PASS=admin\nLEVEL=info").await.unwrap();
    deploy("").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn variable_that_an_env_file_hides_is_refused() {
    let compose = "services: {web: {image: 'web:TAG', env_file: .env}}";
    let incident = Incident::after_update("", compose).await;

    let error = incident.set_key(1).await.unwrap_err();
    assert!(error.message.contains("KEY from `env_file"), "{error}");
    incident.set_key(0).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn env_file_does_not_contradict_a_stored_variable() {
    let incident = Incident::after_update("", WEB).await;
    incident.set_key(1).await.unwrap();
    let api = incident.daemon.control_plane();

    for (file, keys, is_refused) in [
        ("KEY=1", "env_file: .env", false),
        ("KEY=mine", "env_file: .env", true),
        ("KEY=mine", "env_file: .env, environment: [KEY]", false),
        ("KEY=mine", "env_file: [.env, later.env]", false),
    ] {
        let compose = format!("services: {{web: {{image: 'web:2', {keys}}}}}");
        let resolved = Sample::new("shop", compose.as_str())
            .with("jaco.yaml", JACO)
            .with(".env", file)
            .with("later.env", "KEY=1")
            .with_stored([("KEY".to_owned(), "1".to_owned())].into())
            .resolve();

        let outcome = api
            .deploy(
                &incident.root,
                resolved.bundle.unwrap(),
                DeployOptions::default(),
            )
            .await;
        let refusal = outcome
            .err()
            .map(|error| error.message.contains("the stored KEY"));
        assert_eq!(refusal, is_refused.then_some(true), "{file}, {keys}");
    }
}

#[tokio::test(start_paused = true)]
async fn aborted_variable_stays_until_it_is_corrected() {
    let incident = Incident::after_update("", WEB).await;
    let monitored = "
services:
  web: {image: 'web:2', environment: [KEY], deploy: {update_config: {monitor: 5m}}}
";
    incident.apply("", monitored).await;
    incident.set_key(1).await.unwrap();
    incident
        .write(Command::SteerUpdate(
            incident.name.clone(),
            UpdateAction::Abort,
        ))
        .await;

    let state = incident.shop.machine.state();
    let status = format!("{:?}", verdict(&state, &state.deployments["shop"]));
    assert!(status.contains("set a value that works"), "{status}");
    assert_eq!(incident.variable("KEY"), "1");

    incident.set_key(2).await.unwrap();
    assert_eq!(incident.variable("KEY"), "2");
}

#[tokio::test(start_paused = true)]
async fn rollback_of_code_keeps_a_rotated_variable() {
    let compose = "services: {web: {image: 'web:TAG', environment: {URL: 'vTAG/${KEY:-old}'}}}";
    let incident = Incident::after_update("", compose).await;
    incident.set_key(7).await.unwrap();

    incident.go_back().await;
    assert_eq!(incident.images(), ["web:1"]);
    assert_eq!(incident.variable("URL"), "v1/7");

    // Revision 1 is that of `Shop::running`.
    for version in [1, 2, 1, 1] {
        incident.roll_back_to(version + 1).await;
        assert_eq!(incident.images(), [format!("web:{version}")]);
        assert_eq!(incident.variable("URL"), format!("v{version}/7"));
    }

    incident.set_key(8).await.unwrap();
    assert_eq!(incident.variable("URL"), "v1/8");
}

#[tokio::test(start_paused = true)]
async fn variable_goes_back_only_with_the_old_values() {
    let incident = Incident::after_update("", WEB).await;
    incident.set_key(7).await.unwrap();
    incident.set_key(8).await.unwrap();

    let api = incident.daemon.control_plane();
    let mut order = RollbackOrder::new(incident.name.clone(), RollbackScope::Revision, Some(3));
    let refused = way_back::roll_back(&*api, &incident.root, &order).await;
    assert!(refused.unwrap_err().message.contains("--old-values"));
    assert_eq!(incident.variable("KEY"), "8");

    order.terms.takes_old_values = true;
    way_back::roll_back(&*api, &incident.root, &order)
        .await
        .unwrap();
    assert_eq!(incident.variable("KEY"), "7");
}

#[tokio::test(start_paused = true)]
async fn rollback_that_cannot_keep_a_variable_is_refused() {
    let compose = "services: {web: {image: 'web:TAG', user: '${KEY:-5}'}}";
    let incident = Incident::after_update("", compose).await;
    incident.apply("", &WEB.replace("TAG", "2")).await;
    incident.set_key(7).await.unwrap();

    let api = incident.daemon.control_plane();
    let order = RollbackOrder::new(incident.name.clone(), RollbackScope::Revision, Some(2));
    let refused = way_back::roll_back(&*api, &incident.root, &order).await;
    assert!(
        refused
            .unwrap_err()
            .message
            .contains("cannot keep the variable KEY")
    );
}

#[tokio::test(start_paused = true)]
async fn rollback_opens_a_route_only_with_the_old_values() {
    let incident = Incident::after_update("", WEB).await;
    let jaco = JACO.replace("tls: off", "tls: off, allow: [192.0.2.1]");
    incident.apply_files(&jaco, &WEB.replace("TAG", "1")).await;

    let api = incident.daemon.control_plane();
    let allowed = || {
        let state = incident.shop.machine.state();
        state.deployments["shop"].spec().routes[0].rules.allow.len()
    };
    for (scope, to) in [
        (RollbackScope::Release, None),
        (RollbackScope::Revision, Some(1)),
    ] {
        let order = RollbackOrder::new(incident.name.clone(), scope, to);
        way_back::roll_back(&*api, &incident.root, &order)
            .await
            .unwrap();
        pass_a_minute().await;
        assert_eq!(allowed(), 1);
    }

    let mut order = RollbackOrder::new(incident.name.clone(), RollbackScope::Revision, Some(2));
    order.terms.takes_old_values = true;
    let applied = way_back::roll_back(&*api, &incident.root, &order).await;
    applied.unwrap();
    assert_eq!(allowed(), 0);
}
