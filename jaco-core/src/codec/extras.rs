//! Stores [`ServiceExtras`] in the spec, under a reserved label.
//!
//! A change to them is therefore a revision that can be compared and rolled back. The label never
//! reaches a container.

use std::collections::BTreeMap;

use super::names::EXTRAS_LABEL;
use super::payload::{DecodeError, UnknownFields, decode, encode, payloads};
use crate::manifest::extras::ServiceExtras;
use crate::manifest::spec::{ContainerSpec, DeploymentSpec, ServiceSpec};

payloads! {
    ServiceExtras, (0, 3), "the record of a service's settings";
}

impl ServiceExtras {
    /// Returns the settings of a container. Unreadable ones allow no previews and no image updates.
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
    /// Returns the settings that have no field of their own.
    pub fn extras(&self) -> ServiceExtras {
        ServiceExtras::of(&self.container)
    }

    /// Replaces the settings that have no field of their own. The spec hash does not change.
    pub fn set_extras(&mut self, extras: &ServiceExtras) {
        extras.store(&mut self.container);
    }
}

impl ContainerSpec {
    /// Returns the labels from the compose file. Pass these to an engine, and not
    /// [`labels`](Self::labels), which also stores settings such as the environment of `pre_start`.
    pub fn declared_labels(&self) -> BTreeMap<String, String> {
        let mut labels = self.labels.clone();
        labels.remove(EXTRAS_LABEL);
        labels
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
