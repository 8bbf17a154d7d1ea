//! The deployments that operators apply, and their images.

use jaco_core::manifest::Bundle;
use jaco_core::node::containers::labels::{DEPLOYMENT_LABEL, SERVICE_LABEL};
use jaco_core::ports::container_runtime::{ContainerNetwork, ContainerRequest, Endpoint};
use jaco_core::volumes::OwnedVolume;
use serde_json::{Value, json};

use crate::fakes::{Behaviour, FakeRuntime};

pub(crate) const JOB_IMAGE: &str = "job";
pub(crate) const IMAGE_WITH_VOLUME: &str = "ledger";
/// An image whose digest resolves, but whose layers do not.
pub(crate) const UNPULLABLE_IMAGE: &str = "unpullable";
pub(crate) const CRASHING_IMAGE: &str = "crashing";
const TAGS: u32 = 3;

pub(crate) const WEB_DOMAIN: &str = "web.test";
pub(crate) const SITE_DOMAIN: &str = "site.test";
pub(crate) const CLIENT_SERVICE: &str = "client";
pub(crate) const SERVER_SERVICE: &str = "api";
pub(crate) const STORE_PATH: &str = "/store";
/// The name under which the data of a volume is read as a file.
pub(crate) const VOLUME_FILE: &str = "rows.json";
/// The only deployment of the limited token.
pub(crate) const TENANT: &str = "tenant";
/// A volume of another program, which every host has.
pub(crate) const FOREIGN_VOLUME: &str = "foreign";
/// The CPU reservation of a replica of `large`, in millicores. Two fit on a host.
pub(crate) const LARGE_MILLIS: u64 = 1_900;

/// The deployments, as often as they should be chosen.
///
/// - `web`: replicas with a route and a config, which are sometimes renamed;
/// - `db`: two volumes with a standby copy, automatic promotion and backups;
/// - `store`: a volume without copies, whose service is sometimes renamed;
/// - `ledger`: an image that declares a volume, after a migration;
/// - `pair`: a server, and a client that keeps the addresses which it has resolved;
/// - `batch`: two jobs in sequence, and a service that waits for them;
/// - `site`: `pre_start`, `verify` and a canary, and a worker with the same image;
/// - `agent`, `large`, `pinned`: a global service, reservations, and fixed hosts.
pub(crate) const DEPLOYMENTS: [&str; 18] = [
    "db", "db", "db", "db", "db", "web", "web", "store", "store", "ledger", "pair", "pair",
    "batch", "agent", "large", "pinned", "site", "site",
];

/// The facts about a container of these deployments, each of which has one network.
pub(crate) trait SimContainer {
    fn deployment(&self) -> &str;
    fn service(&self) -> &str;
    fn endpoint(&self) -> &Endpoint;
    fn mounts(&self, volume: &OwnedVolume) -> bool;
}

impl SimContainer for ContainerRequest {
    fn deployment(&self) -> &str {
        &self.labels[DEPLOYMENT_LABEL]
    }

    fn service(&self) -> &str {
        &self.labels[SERVICE_LABEL]
    }

    fn endpoint(&self) -> &Endpoint {
        let ContainerNetwork::Endpoints(endpoints) = &self.network else {
            unreachable!("no service has a network mode");
        };
        &endpoints[0]
    }

    fn mounts(&self, (deployment, name): &OwnedVolume) -> bool {
        self.deployment() == deployment.as_str()
            && self
                .volumes
                .values()
                .any(|volume| volume.engine_name == *name)
    }
}

/// Fills the registry of an engine, and creates the foreign volume.
pub(crate) fn install(runtime: &FakeRuntime) {
    for tag in 0..TAGS {
        for name in ["app", JOB_IMAGE, IMAGE_WITH_VOLUME, UNPULLABLE_IMAGE] {
            runtime.publish(&format!("{name}:{tag}"), Behaviour::Runs);
        }
        runtime.publish(&format!("{CRASHING_IMAGE}:{tag}"), Behaviour::Ends(1));
    }
    runtime
        .volumes
        .set_data(FOREIGN_VOLUME, FOREIGN_VOLUME.into());
}

/// Returns a version of a deployment. `image` replaces that of its main service.
pub(crate) fn bundle(name: &str, version: u32, image: Option<&str>) -> Bundle {
    let usual = if name == "ledger" {
        IMAGE_WITH_VOLUME
    } else {
        "app"
    };
    let mut main = service(image.unwrap_or(usual), version);
    let mut compose = json!({});
    let mut jaco = json!({"deployment": name});
    let main_name = match name {
        "web" | "store" if version % 6 >= 3 => "renamed",
        "pair" => SERVER_SERVICE,
        _ => "main",
    };

    match name {
        "web" => {
            main["deploy"] = rolling(1 + version % 3, version);
            main["configs"] = json!(["page"]);
            compose["configs"] = json!({"page": {"content": format!("version {version}")}});
            jaco["routes"] = json!([{"domain": WEB_DOMAIN, "service": main_name, "port": 80}]);
        }
        "db" => {
            main["volumes"] = json!(["data:/data", "wal:/wal"]);
            compose["volumes"] = json!({"data": {}, "wal": {}});
            jaco["volumes"] = json!({"data": {"standby": "10s", "promote_after": "15s"}});
            jaco["backup"] =
                json!({"schedule": "* * * * *", "keep": 1, "on_update": version % 4 < 2});
        }
        "store" => {
            main["volumes"] = json!(["data:/data"]);
            compose["volumes"] = json!({"data": {}});
        }
        "ledger" => {
            main["depends_on"] = after_job("migrate");
            compose["services"]["migrate"] = service(JOB_IMAGE, version / 2);
        }
        "pair" => {
            main["deploy"] = rolling(1 + version % 2, version);
            main["healthcheck"] = json!({"test": ["CMD", "true"], "interval": "1s"});
            compose["services"][CLIENT_SERVICE] = service("app", 0);
        }
        "batch" => {
            main["depends_on"] = after_job("transform");
            compose["services"]["extract"] = service(JOB_IMAGE, version / 2);
            compose["services"]["transform"] = service(JOB_IMAGE, version / 3);
            compose["services"]["transform"]["depends_on"] = after_job("extract");
        }
        "site" => {
            compose["services"]["worker"] = main.clone();
            main["pre_start"] = json!([{"command": "migrate"}]);
            jaco["routes"] = json!([{"domain": SITE_DOMAIN, "service": "main", "port": 80}]);
            jaco["services"] = json!([{"name": "main", "replicas": 2, "verify": "check"}]);
            if version.is_multiple_of(2) {
                jaco["services"][0]["rollout"] = json!({"canary": 20, "for": "10s"});
            }
        }
        "agent" => main["deploy"] = json!({"mode": "global"}),
        "large" => {
            main["deploy"] = rolling(1 + version % 7, version);
            main["deploy"]["resources"] =
                json!({"reservations": {"cpus": LARGE_MILLIS as f64 / 1_000.0}});
        }
        "pinned" => {
            jaco["services"] = json!([
                {"name": main_name, "replicas": 2, "placement": "hosts", "hosts": ["n1", "n3"]},
            ]);
        }
        _ => unreachable!("{name} is not one of the deployments"),
    }

    // These two sometimes compete for a port.
    if matches!(name, "web" | "large") && version.is_multiple_of(2) {
        main["ports"] = json!(["9000:80"]);
    }
    compose["services"][main_name] = main;
    files(&jaco, &compose)
}

/// Returns the tenant's deployment with a volume and a domain of its choice.
pub(crate) fn tenant_bundle(volume: &str, domain: &str, replicas: u32) -> Bundle {
    let main =
        json!({"image": "app:0", "volumes": ["data:/data"], "deploy": {"replicas": replicas}});
    let route = json!({"domain": domain, "service": "main", "port": 80, "tls": "off"});
    files(
        &json!({"deployment": TENANT, "routes": [route]}),
        &json!({"services": {"main": main}, "volumes": {"data": {"name": volume}}}),
    )
}

pub(crate) fn files(jaco: &Value, compose: &Value) -> Bundle {
    Bundle {
        jaco: jaco.to_string(),
        compose: compose.to_string(),
        ..Bundle::default()
    }
}

pub(crate) fn service(image: &str, version: u32) -> Value {
    json!({
        "image": format!("{image}:{}", version / 2 % TAGS),
        "environment": {"VERSION": version.to_string()},
        "restart": if image == JOB_IMAGE { "no" } else { "always" },
    })
}

fn after_job(job: &str) -> Value {
    json!({job: {"condition": "service_completed_successfully"}})
}

/// Returns a `deploy` section whose update settings vary with the version.
fn rolling(replicas: u32, version: u32) -> Value {
    let turn = version as usize;
    let order = ["start-first", "stop-first"][turn / 2 % 2];
    let parallelism = [1, 2, 1, 0, 1][turn % 5];
    let action = ["rollback", "pause", "continue"][turn / 3 % 3];
    let update = json!({"order": order, "parallelism": parallelism, "failure_action": action});
    json!({"replicas": replicas, "update_config": update})
}
