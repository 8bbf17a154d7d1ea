//! Stores the kind of a one-off container in the service name under which it is placed, such as
//! `web@7` or `web@verify7`.

use crate::cluster::one_off::{HookKind, OneOff, RunKind};
use crate::cluster::update::HookRun;
use crate::id::ServiceName;

/// No name in a manifest contains it.
const SEPARATOR: char = '@';

impl ServiceName {
    /// Returns the service name under which a one-off container is placed.
    pub fn one_off(&self, number: u64) -> Self {
        Self::new(format!("{self}{SEPARATOR}{number}"))
    }

    /// Returns true if this is the name of a one-off container.
    pub fn is_one_off(&self) -> bool {
        self.as_str().contains(SEPARATOR)
    }

    /// Returns the name of the service as written in the manifests.
    pub fn base(&self) -> Self {
        match self.as_str().split_once(SEPARATOR) {
            Some((base, _)) => Self::new(base),
            None => self.clone(),
        }
    }

    /// Returns the kind of hook that is placed under this name.
    pub(crate) fn hook_kind(&self) -> Option<HookKind> {
        let (_, suffix) = self.as_str().split_once(SEPARATOR)?;

        [HookKind::PreStart, HookKind::Verify]
            .into_iter()
            .find(|kind| suffix.starts_with(kind.as_str()))
    }
}

impl OneOff {
    /// Returns the kind of the container that is placed under `name`.
    pub(crate) fn kind(&self, name: &ServiceName) -> RunKind<'_> {
        match (&self.attendant, name.hook_kind()) {
            (Some(node), _) => RunKind::Attached(node),
            (None, Some(hook)) => RunKind::Hook(hook),
            (None, None) => RunKind::Scheduled,
        }
    }
}

impl HookRun {
    /// Returns the name under which its container is placed.
    pub(crate) fn key(&self) -> ServiceName {
        let kind = self.kind.as_str();

        ServiceName::new(format!("{}{SEPARATOR}{kind}{}", self.service, self.number))
    }
}
