//! The API call behind `jaco plan --rehearse`.

use std::sync::Arc;

use jaco_core::access::{Caller, Role};
use jaco_core::cluster::Command;
use jaco_core::deployments::view::changes::{AppliedRevision, changes};
use jaco_core::deployments::{previews, rules};
use jaco_core::error::Error;
use jaco_core::id::DeploymentName;
use jaco_core::images::digests;
use jaco_core::manifest::Bundle;
use jaco_core::manifest::bundle::take_bytes;
use jaco_core::manifest::spec::DeploymentSpec;
use jaco_core::ports::control_plane::StateCalls;

use super::LocalControlPlane;

impl LocalControlPlane {
    /// Gives the rehearsal the images and blobs that its parent has, or would get with `bundle`.
    pub(super) async fn apply_rehearsal(
        &self,
        caller: &Caller,
        name: DeploymentName,
        bundle: Option<Bundle>,
        pull: bool,
    ) -> Result<AppliedRevision, Error> {
        let membership = self.require_member()?;
        let state = self.state(true).await?;
        let parent = name.parent().unwrap_or_else(|| name.clone());
        caller.require(&state, Role::Deploy, Some(&parent))?;
        let current = state.deployment(&parent)?.revision();

        let (mut bundle, mut spec) = match bundle {
            Some(bundle) => {
                let (mut bundle, mut spec) = self.parse(bundle).await?;
                previews::check_rehearsal(&name, &spec)?;
                digests::pin_promoted(&bundle, &mut spec)?;
                self.pin(caller, &state, &mut spec, pull).await.1?;

                take_bytes(&mut bundle.contents);
                membership
                    .blobs
                    .store_for(&state, &caller.identity, &mut spec)
                    .await?;
                (bundle, spec)
            }
            None => {
                previews::check_rehearsal(&name, &current.spec)?;
                (
                    Bundle::clone(&current.bundle),
                    DeploymentSpec::clone(&current.spec),
                )
            }
        };

        spec.name = name;
        let (origin, notices) = previews::prepare(&state, &caller.rights, &mut bundle, &mut spec)?;
        rules::check_inputs(&state, &bundle, &spec, &caller.rights)?;

        let old = state.deployments.get(&spec.name);
        let changes = changes(old.map(|old| old.spec().as_ref()), &spec);

        let command = Command::Apply {
            bundle: Arc::new(bundle),
            spec: Arc::new(spec),
            origin,
        };
        AppliedRevision::new(membership.write(caller, command).await?, changes, notices)
    }
}
