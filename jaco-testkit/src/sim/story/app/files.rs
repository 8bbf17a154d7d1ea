//! Writes `jaco.yaml` and the compose file of a checkout.

use serde_json::{Value, json};

use crate::fakes::FakeMachine;
use crate::sim::story::script::checkout::Checkout;
use crate::sim::story::script::words::ProjectFeature::{self, *};
use crate::sim::story::script::words::{
    AppRole, CANARY_SECONDS, DEPLOYMENT, FeatureSet, PREVIEW_SECONDS,
};

pub(crate) const DOMAIN: &str = "shop.test";
pub(crate) const PREVIEW_DOMAIN: &str = "pr-1.preview.test";
pub(crate) const HTTP_PORT: u16 = 80;
pub(crate) const DATA_PATH: &str = "/srv/db";
pub(crate) const EXTERNAL_VOLUME: &str = "company-db";
pub(crate) const PROJECT_PATH: &str = "./db";
pub(crate) const RENAMED_VOLUME: &str = "db-data";

pub(crate) const PASSWORD_FILE: &str = "password.txt";

/// A schedule that is never due during a story.
const RARELY: &str = "0 12 1 6 *";

pub(crate) struct AppFiles<'a> {
    pub(crate) features: &'a FeatureSet,
    pub(crate) checkout: Checkout,
}

impl AppFiles<'_> {
    pub(crate) fn image(&self) -> String {
        let number = self.checkout.release.number;
        if self.has(MovingTag) {
            "shop:stable".to_owned()
        } else if self.has(Build) {
            format!("jaco/shop/web:{number}")
        } else {
            format!("shop:{number}")
        }
    }

    pub(crate) fn database_image(&self) -> String {
        format!("postgres:{}", self.checkout.database_image)
    }

    pub(crate) fn jaco(&self) -> String {
        let port = if self.checkout.has_wrong_port {
            FakeMachine::CLOSED_PORT
        } else {
            HTTP_PORT
        };
        let mut jaco = json!({
            "deployment": DEPLOYMENT,
            "acme": "off",
            "routes": [{"domain": DOMAIN, "service": self.web_name(), "port": port}],
            "services": self.settings(),
        });

        if self.has(Login) {
            jaco["routes"][0]["basic_auth"] = json!("users");
        }
        if self.checkout.restrictions > 0 {
            let block = format!("10.0.0.0/{}", self.checkout.restrictions);
            jaco["routes"][0]["allow"] = json!([block]);
        }
        if self.has(Variables) {
            jaco["environment"] = json!(["cluster"]);
        } else if self.has(LocalPasswords) {
            jaco["environment"] = json!([".env"]);
        }
        if self.has(Backup) {
            jaco["backup"] =
                json!({"schedule": RARELY, "keep": 1, "on_update": self.has(OnUpdate)});
        }
        if self.has(HostPath) {
            // Otherwise `doctor` reports the only copy, which would hide a missing finding.
            jaco["backup"] = json!("off");
        }
        if self.has(Standby) {
            jaco["volumes"][self.volume()]["standby"] = json!("10s");
        }
        if self.has(PromoteAfter) {
            jaco["volumes"][self.volume()]["promote_after"] = json!("15s");
        }
        if self.has(Previews) {
            jaco["previews"] = self.previews();
        }
        jaco.to_string()
    }

    pub(crate) fn compose(&self) -> String {
        let mut compose = json!({});
        if self.has(Secret) {
            compose["secrets"]["key"] = json!({"external": true});
        }
        if self.has(LocalPasswords) {
            compose["secrets"]["password"] = json!({"file": PASSWORD_FILE});
        }
        if self.has(Database)
            && ![HostPath, ProjectPath, Unnamed]
                .iter()
                .any(|it| self.has(*it))
        {
            compose["volumes"][self.volume()] = json!({});
        }

        if self.has(ExternalVolume) {
            compose["volumes"]["data"] = json!({"external": true, "name": EXTERNAL_VOLUME});
        }

        let services = &mut compose["services"];
        services[self.web_name()] = self.web();
        for (feature, role) in [(Worker, AppRole::Worker), (Api, AppRole::Api)] {
            if self.has(feature) {
                services[role.to_string()] = self.server(role);
            }
        }
        if self.has(SharedVolume) {
            services["worker"]["volumes"] = json!([format!("{}:/data", self.volume())]);
            services["worker"]["deploy"]["replicas"] = json!(2);
        }
        if self.has(Database) {
            services["db"] = self.database();
        }
        if self.has(MigrationJob) {
            services["migrate"] = json!({
                "image": self.image(),
                "command": self.migration(),
                "restart": "no",
                "depends_on": {"db": {"condition": "service_healthy"}},
            });
        }
        if self.has(Schedule) {
            services["report"] = json!({"image": self.image(), "command": "report"});
        }
        for name in self.members() {
            services[name] = json!({
                "image": "app:0",
                "command": "member",
                "environment": {"SETTING": self.checkout.setting.to_string()},
                "healthcheck": healthcheck(),
                "deploy": {"update_config": {"order": "stop-first"}},
            });
        }
        compose.to_string()
    }

    fn settings(&self) -> Vec<Value> {
        let mut web = json!({"name": self.web_name(), "replicas": self.checkout.replicas});
        if self.has(Verify) {
            web["verify"] = json!(["verify"]);
            web["hook_timeout"] = json!("40s");
        }
        if self.has(Canary) {
            web["rollout"]["canary"] = json!(10);
        }
        if self.has(TimedCanary) {
            web["rollout"]["for"] = json!(format!("{CANARY_SECONDS}s"));
        }
        if self.has(AutoUpdate) {
            web["update"] = json!({"mode": "roll", "after": "0s", "schedule": "* * * * *"});
        }

        let mut settings = vec![web];
        if self.has(Schedule) {
            settings.push(json!({"name": "report", "schedule": RARELY}));
        }
        if self.has(ProjectPath) && self.checkout.is_bind_data {
            settings.push(json!({"name": "db", "binds": {PROJECT_PATH: "data"}}));
        }
        settings.extend(
            self.members()
                .map(|name| json!({"name": name, "group": "quorum"})),
        );
        settings
    }

    fn previews(&self) -> Value {
        let mut previews = json!({
            "domain": "{name}.preview.test",
            "environment": ["cluster"],
            "ttl": format!("{PREVIEW_SECONDS}s"),
        });
        if self.has(Login) {
            previews["basic_auth"] = json!("users");
        }
        if self.has(Backup) {
            previews["data"][self.volume()] = json!({"scrub": "scrub", "scrub_from": "/copy"});
        }
        previews
    }

    fn web(&self) -> Value {
        let mut web = self.server(AppRole::Web);
        if self.has(PreStart) {
            web["pre_start"] = json!([{"command": self.migration()}]);
        }
        if self.has(StopFirst) {
            web["deploy"]["update_config"]["order"] = json!("stop-first");
        }
        if self.has(PauseOnFailure) {
            web["deploy"]["update_config"]["failure_action"] = json!("pause");
        }
        if self.has(HostFile) {
            web["volumes"] = json!(["/etc/localtime:/etc/localtime:ro"]);
        }
        web
    }

    fn server(&self, role: AppRole) -> Value {
        let mut service = json!({
            "image": self.image(),
            "command": role.to_string(),
            "restart": "always",
            "environment": {"SETTING": self.checkout.setting.to_string()},
        });

        if self.has(Variables) {
            service["environment"]["MODE"] = json!("${MODE:-}");
        }
        let secrets = [(Secret, "key"), (LocalPasswords, "password")];
        let mounted = secrets
            .into_iter()
            .filter(|(feature, _)| self.has(*feature));
        service["secrets"] = mounted.map(|(_, name)| name).collect();
        if self.has(LocalPasswords) {
            service["environment"]["PASSWORD"] = json!("${PASSWORD}");
        }
        if self.has(Healthcheck) {
            service["healthcheck"] = healthcheck();
        }
        if self.has(Database) {
            service["depends_on"]["db"]["condition"] = json!("service_healthy");
        }
        if self.has(MigrationJob) {
            service["depends_on"]["migrate"]["condition"] = json!("service_completed_successfully");
        }
        service
    }

    fn database(&self) -> Value {
        let mount = if self.has(HostPath) && !self.has(ExternalVolume) {
            format!("{DATA_PATH}:/data")
        } else if self.has(Unnamed) {
            "/data".to_owned()
        } else {
            format!("{}:/data", self.volume())
        };
        let mut service = json!({
            "image": self.database_image(),
            "command": "db",
            "restart": "always",
            "healthcheck": healthcheck(),
            "volumes": [mount],
        });

        if let Some(host) = self.checkout.constraint {
            service["deploy"]["placement"]["constraints"] =
                json!([format!("node.hostname == n{host}")]);
        }
        service
    }

    fn migration(&self) -> &'static str {
        if self.checkout.has_broken_script {
            "migrate --typo"
        } else {
            "migrate"
        }
    }

    fn members(&self) -> impl Iterator<Item = String> {
        (1..=3)
            .filter(|_| self.has(Quorum))
            .map(|number| format!("member{number}"))
    }

    fn web_name(&self) -> &'static str {
        if self.checkout.is_service_renamed {
            "front"
        } else {
            "web"
        }
    }

    /// Returns the key of the database's volume.
    pub(crate) fn volume(&self) -> &'static str {
        if self.has(ProjectPath) {
            PROJECT_PATH
        } else if self.has(Unnamed) {
            "db:/data"
        } else if self.checkout.is_volume_renamed {
            RENAMED_VOLUME
        } else {
            "data"
        }
    }

    fn has(&self, feature: ProjectFeature) -> bool {
        self.features.contains(&feature)
    }
}

fn healthcheck() -> Value {
    json!({"test": ["CMD", "true"], "interval": "1s"})
}
