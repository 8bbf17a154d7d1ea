//! Rules for scheduled services, which have no replicas and cannot be depended on.

use std::collections::BTreeSet;

use super::Rules;
use crate::compose::service_path;
use crate::jaco::{Override, PlacementValue};
use crate::spec::NetworkMode;

impl Rules<'_> {
    /// Rejects settings that conflict with a service's schedule.
    pub(super) fn schedules(&self, entry: &Override) {
        let name = &entry.service.value;
        let Some(schedule) = &entry.schedule else {
            return;
        };
        // A preview runs no schedule, and a stored release has run like this.
        if self.inactive.contains(name) && !self.findings.accepts_previews.get() {
            let message = format!(
                "service {name:?} has a schedule, but its profile is off, so it would never run; \
                 add the profile to COMPOSE_PROFILES in .env, or remove the schedule"
            );
            self.findings.invalid(schedule.at, &schedule.path, message);
        }
        if let Some(replicas) = &entry.replicas {
            let message = format!("service {name:?} has a schedule; remove replicas");
            self.findings.invalid(replicas.at, &replicas.path, message);
        }
        let service = self.services.get(&**name);
        let word = entry.placement.as_ref().map(|placement| placement.value);
        let is_global = service.is_some_and(|service| service.deploy.mode.is_global());
        if word.map_or(is_global, |word| word == PlacementValue::Global) {
            let message = format!("service {name:?} runs on every node; it cannot have a schedule");
            self.findings.invalid(schedule.at, &schedule.path, message);
        }
    }

    /// Rejects routes to, and dependencies on, scheduled services.
    pub(super) fn nothing_needs_scheduled_services(&self) {
        let services = self.compose.services.iter();
        let jobs: BTreeSet<&str> = services
            .filter_map(|service| service.job.as_ref().map(|_| service.name.as_str()))
            .collect();

        let check = |name: &str, at, path: &str, consequence: &str| {
            if jobs.contains(name) {
                let message = format!("job {name:?} runs only when triggered; {consequence}");
                self.findings.invalid(at, path, message);
            } else if self
                .overrides
                .get(name)
                .is_some_and(|it| it.schedule.is_some())
            {
                let message = format!("service {name:?} has a schedule; {consequence}");
                self.findings.invalid(at, path, message);
            }
        };
        let routes = self.jaco.routes.iter();
        for to in routes.flat_map(|it| it.service.iter().chain(&it.other_services)) {
            check(&to.value, to.at, &to.path, "nothing can be routed to it");
        }
        for other in &self.compose.services {
            for on in &other.depends_on {
                check(&on.name, on.at, &on.path, "nothing can depend on it");
            }
            if let (NetworkMode::Service(with), Some(at)) =
                (&other.network_mode, other.network_mode_at)
            {
                let path = service_path(&other.name, "network_mode");
                check(
                    with.as_str(),
                    at,
                    &path,
                    "its network namespace is not always available",
                );
            }
        }
    }
}
