use super::names::EXTRAS_LABEL;
use super::payload::{DecodeError, UnknownFields, decode, encode, payloads};
use crate::v3::manifest::extras::ServiceExtras;
use crate::v3::manifest::spec::{ContainerSpec, DeploymentSpec, ServiceSpec};

payloads! {
    ServiceExtras, (0, 3), "the record of a service's settings";
}

impl ServiceExtras {
    pub(crate) fn of(container: &ContainerSpec) -> Self {
        read(container, UnknownFields::Ignore).unwrap_or_default()
    }

    pub(crate) fn store(&self, container: &mut ContainerSpec) {
        if *self == Self::default() {
            container.labels.remove(EXTRAS_LABEL);
        } else {
            container
                .labels
                .insert(EXTRAS_LABEL.to_owned(), encode(self));
        }
    }
}

impl ServiceSpec {
    pub fn extras(&self) -> ServiceExtras {
        ServiceExtras::of(&self.container)
    }

    pub fn set_extras(&mut self, extras: &ServiceExtras) {
        extras.store(&mut self.container);
    }
}

impl DeploymentSpec {
    pub(super) fn check_extras(&self, unknown: UnknownFields) -> Result<(), DecodeError> {
        self.services
            .values()
            .try_for_each(|service| read(&service.container, unknown).map(drop))
    }
}

fn read(container: &ContainerSpec, unknown: UnknownFields) -> Result<ServiceExtras, DecodeError> {
    match container.labels.get(EXTRAS_LABEL) {
        Some(json) => decode(json, unknown),
        None => Ok(ServiceExtras::default()),
    }
}
