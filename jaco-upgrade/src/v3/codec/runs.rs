use crate::v3::cluster::one_off::{HookKind, OneOff, RunKind};
use crate::v3::cluster::update::HookRun;
use crate::v3::id::ServiceName;

const SEPARATOR: char = '@';

impl ServiceName {
    pub fn one_off(&self, number: u64) -> Self {
        Self::new(format!("{self}{SEPARATOR}{number}"))
    }

    pub fn is_one_off(&self) -> bool {
        self.as_str().contains(SEPARATOR)
    }

    pub fn base(&self) -> Self {
        match self.as_str().split_once(SEPARATOR) {
            Some((base, _)) => Self::new(base),
            None => self.clone(),
        }
    }

    pub(crate) fn hook_kind(&self) -> Option<HookKind> {
        let (_, suffix) = self.as_str().split_once(SEPARATOR)?;

        [HookKind::PreStart, HookKind::Verify]
            .into_iter()
            .find(|kind| suffix.starts_with(kind.as_str()))
    }
}

impl OneOff {
    pub(crate) fn kind(&self, name: &ServiceName) -> RunKind<'_> {
        match (&self.attendant, name.hook_kind()) {
            (Some(node), _) => RunKind::Attached(node),
            (None, Some(hook)) => RunKind::Hook(hook),
            (None, None) => RunKind::Scheduled,
        }
    }
}

impl HookRun {
    pub(crate) fn key(&self) -> ServiceName {
        let kind = self.kind.as_str();

        ServiceName::new(format!("{}{SEPARATOR}{kind}{}", self.service, self.number))
    }
}
