//! Recognizes PostgreSQL in a service's settings, and describes the steps of its major upgrade.

use super::container_spec::Hook;
use super::extras::{ConversionStep, PreStartStep};
use super::spec::{ContainerSpec, DeploymentSpec, Mount, MountSource, ServiceKind, ServiceSpec};
use super::storage::is_inside;
use crate::values::image_reference::Reference;

/// The volume of the official image from version 18.
pub const POSTGRES_HOME: &str = "/var/lib/postgresql";

/// The volume and the data folder of the official image before version 18.
pub const OLD_POSTGRES_DATA: &str = "/var/lib/postgresql/data";

/// The images whose tags begin with the major version. Others have it after `pg`.
const IMAGES: [&str; 2] = ["postgis", "postgres"];

const PASSWORD: &str = "POSTGRES_PASSWORD";
const PASSWORD_FILE: &str = "POSTGRES_PASSWORD_FILE";

impl ContainerSpec {
    /// Returns the major version of PostgreSQL, if the tag shows it.
    pub fn postgres_major(&self) -> Option<u32> {
        let Reference {
            repository, tag, ..
        } = Reference::parse(&self.image);
        let (name, tag) = (repository.rsplit('/').next()?, tag?);

        let marked = tag.split('-').find_map(|part| part.strip_prefix("pg"));
        let version = marked.or(IMAGES.contains(&name).then_some(tag.as_str()))?;
        let digits = version.split(|c: char| !c.is_ascii_digit()).next()?;

        // Other numbers are those of the image's own releases.
        digits
            .parse()
            .ok()
            .filter(|major| (10..=30).contains(major))
    }

    /// Returns the innermost mount that has the data of PostgreSQL, if the settings are those of
    /// the official image.
    pub fn postgres_mount(&self) -> Option<&Mount> {
        let has_data = |mount: &&Mount| {
            let target = mount.target.trim_end_matches('/');

            match self.environment.get("PGDATA") {
                Some(data) => is_inside(data, target),
                None => {
                    [POSTGRES_HOME, OLD_POSTGRES_DATA].contains(&target)
                        || is_inside(target, POSTGRES_HOME) && target.ends_with("/docker")
                }
            }
        };
        let is_official = self.has_postgres_password()
            || self.postgres_major().is_some()
            || self.environment.contains_key("POSTGRES_HOST_AUTH_METHOD");

        self.mounts
            .iter()
            .filter(has_data)
            .max_by_key(|mount| mount.target.len())
            .filter(|mount| {
                is_official
                    && !matches!(
                        mount.source,
                        MountSource::Anonymous | MountSource::Tmpfs { .. }
                    )
            })
    }

    /// Returns true if it mounts the data of PostgreSQL, and has the command of the server.
    pub(crate) fn runs_postgres(&self) -> bool {
        self.postgres_mount().is_some()
            && self.entrypoint.is_none()
            && self.command.as_deref().is_none_or(is_postgres_command)
    }

    /// Returns true if the container gets the variable from which the image takes its password.
    pub fn has_postgres_password(&self) -> bool {
        [PASSWORD, PASSWORD_FILE]
            .iter()
            .any(|name| self.environment.contains_key(*name))
    }

    /// Returns true if the password's variable or file differs from that of `other`.
    pub fn has_other_postgres_password(&self, other: &Self) -> bool {
        let [own, other] = [self, other].map(|container| {
            let path = container.environment.get(PASSWORD_FILE);
            let mut mounts = container.mounts.iter();
            let file = mounts.find(|mount| Some(&mount.target) == path);

            (
                container.environment.get(PASSWORD),
                file.map(|mount| &mount.source),
            )
        });

        own != other
    }
}

/// Returns true if a command starts the server, and has only its arguments otherwise.
pub fn is_postgres_command(command: &[String]) -> bool {
    command.first().is_some_and(|program| {
        program.starts_with('-') || program.rsplit('/').next() == Some("postgres")
    })
}

impl DeploymentSpec {
    /// Returns the mount of a PostgreSQL server's data. A tool that shares the volume has none.
    pub fn postgres_data<'a>(&self, service: &'a ServiceSpec) -> Option<&'a Mount> {
        let container = &service.container;
        let mount = container.postgres_mount()?;

        let users = self.services.values().filter(|other| {
            let mut mounts = other.container.mounts.iter();
            mounts.any(|other| other.source == mount.source && !other.read_only)
        });

        (service.kind == ServiceKind::Service
            && !mount.read_only
            && (container.runs_postgres() || users.count() == 1))
            .then_some(mount)
    }

    /// Returns the PostgreSQL server whose data is in a volume, if no other service writes to that.
    pub fn postgres_on(&self, key: &str) -> Option<&ServiceSpec> {
        let mut writers = self.services.values().filter(|service| {
            let mut mounts = service.volume_mounts();
            mounts.any(|mount| mount.key == key && !mount.read_only)
        });
        let only = writers.next().filter(|_| writers.next().is_none())?;

        (only.volume_of(self.postgres_data(only)?) == Some(key)).then_some(only)
    }
}

impl ServiceSpec {
    /// Adds the steps that convert the data of `old`. They do not change the spec hash.
    pub fn convert_data_of(&mut self, old: &ContainerSpec) {
        let step = |conversion| PreStartStep {
            process: Hook::default(),
            image: None,
            digest: None,
            container: None,
            conversion: Some(conversion),
        };

        let mut dump = step(ConversionStep::Dump);
        dump.image = Some(old.image.clone());
        dump.digest.clone_from(&old.digest);
        dump.process.command = old.command.clone().unwrap_or_default();

        let steps = [
            step(ConversionStep::Check),
            dump,
            step(ConversionStep::Load),
        ];
        self.pre_start.splice(..0, steps);
    }

    /// Returns the steps of `pre_start` that JACO has added.
    pub fn conversion_steps(&self) -> &[PreStartStep] {
        let steps = self.pre_start.iter();
        &self.pre_start[..steps.take_while(|step| step.conversion.is_some()).count()]
    }

    /// Returns the steps of `pre_start` that are in the compose file.
    pub fn declared_steps(&self) -> &[PreStartStep] {
        &self.pre_start[self.conversion_steps().len()..]
    }

    /// Returns the spec of a step's container. It has the service's settings, and only that step.
    pub(crate) fn with_conversion(&self, step: &PreStartStep) -> Self {
        let mut spec = self.clone();
        spec.pre_start = vec![step.clone()];

        if let Some(image) = &step.image {
            let container = &mut spec.container;
            container.image.clone_from(image);
            container.digest.clone_from(&step.digest);
            container.command = Some(step.process.command.clone()).filter(|own| !own.is_empty());
        }
        spec
    }
}
