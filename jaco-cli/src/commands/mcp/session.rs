//! The state that all tools of one client share, and the changes that it permits.

use std::cell::RefCell;

use jaco_client::system::SystemIds;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::manifest::output::host_access;
use jaco_core::manifest::{self, Bundle};
use jaco_core::ports::Ids;
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::{Context, Failure};

pub(super) type ToolResult = Result<Value, Failure>;

pub(super) trait ToolArguments: DeserializeOwned + JsonSchema + 'static {
    async fn call(self, session: &McpSession) -> ToolResult;
}

pub(super) struct McpSession {
    pub(super) context: Context,
    pub(super) writes: Option<WriteAccess>,
}

/// The permission of `--allow-apply`.
pub(super) struct WriteAccess {
    /// The deployment that the project named when the server started.
    deployment: String,
    latest_plan: RefCell<Option<PlannedBundle>>,
}

struct PlannedBundle {
    id: String,
    bundle: Bundle,
}

impl WriteAccess {
    pub(super) fn new(deployment: String) -> Self {
        Self {
            deployment,
            latest_plan: RefCell::default(),
        }
    }

    pub(super) fn of(session: &McpSession) -> Result<&Self, Failure> {
        let writes = session.writes.as_ref();

        writes.ok_or_else(|| invalid("this tool needs `jaco mcp --allow-apply`"))
    }

    pub(super) fn require_own(&self, deployment: &str) -> Result<(), Failure> {
        let own = &self.deployment;
        if deployment == own {
            return Ok(());
        }

        Err(invalid(format!(
            "this server changes only {own}, not {deployment}"
        )))
    }

    /// Keeps a bundle for `apply` if it may be applied, and returns its ID.
    pub(super) fn keep(
        &self,
        mut bundle: Bundle,
        revision: Option<u64>,
    ) -> Result<String, Failure> {
        let spec = manifest::parse(&bundle).map_err(Failure::Manifests)?;
        self.require_own(spec.name.as_str())?;
        if let Some(access) = host_access(&spec).first() {
            return Err(invalid(format!(
                "{} has access to its host, so only `jaco deploy` can change it",
                access.service
            )));
        }

        let too_old = || invalid("the cluster is too old; run `jaco cluster upgrade` first");
        bundle.facts.expected_revision = Some(revision.ok_or_else(too_old)?);

        let id = format!("{:.12}", SystemIds.secret());
        self.latest_plan.replace(Some(PlannedBundle {
            id: id.clone(),
            bundle,
        }));
        Ok(id)
    }

    pub(super) fn discard_plan(&self) {
        self.latest_plan.take();
    }

    pub(super) fn take_plan(&self, id: &str) -> Result<Bundle, Failure> {
        self.latest_plan
            .borrow_mut()
            .take_if(|planned| planned.id == id)
            .map(|planned| planned.bundle)
            .ok_or_else(|| invalid("this is not the latest plan, or it was used; call `plan`"))
    }
}

pub(super) fn invalid(message: impl Into<String>) -> Failure {
    Error::new(ErrorCode::ValidationFailed, message).into()
}
