//! The number of replicas that a scale or a stop sets.

use super::spec::{Placement, ServiceSpec};

impl ServiceSpec {
    /// Returns the number that a scale sets: the replicas, or 1 for a schedule that is not stopped.
    pub fn size(&self) -> u32 {
        if self.schedule.is_some() {
            u32::from(!self.stopped_schedule)
        } else {
            self.replicas
        }
    }

    /// Returns true if the service has a container for each run, and no replicas.
    pub fn is_triggered(&self) -> bool {
        self.schedule.is_some() || self.triggers.is_some()
    }
}

impl ServiceSpec {
    /// Returns true if the files make the service global, even while it is stopped.
    pub fn is_declared_global(&self) -> bool {
        self.placement == Placement::Global || self.stopped_global
    }

    /// Sets the number of replicas. A global placement ignores that number, so a stop replaces the
    /// placement until the next start. A scheduled service only stops or starts.
    pub fn set_replicas(&mut self, replicas: u32) {
        if self.schedule.is_some() {
            self.stopped_schedule = replicas == 0;
            return;
        }

        if self.is_declared_global() {
            self.stopped_global = replicas == 0;

            self.placement = match replicas {
                0 => Placement::Spread,
                _ => Placement::Global,
            };
        }
        self.replicas = replicas;
    }
}
