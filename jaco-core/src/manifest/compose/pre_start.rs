//! Decodes the steps of a service's `pre_start`.

use super::words;
use crate::manifest::extras::{PreStartStep, ServiceExtras};
use crate::manifest::read::{Fields, View, boolean, environment, list, non_empty, string};
use crate::manifest::size::Size;
use crate::manifest::spec::{ContainerSpec, Hook};

/// Maximum number of steps of one service. The state holds a copy of its spec for each.
const MAX_STEPS: usize = 8;

/// Decodes the steps and stores them in `container`, so that its hash and its demands for
/// privileges cover them.
pub(super) fn steps(fields: &mut Fields<'_>, container: &mut ContainerSpec) -> Vec<PreStartStep> {
    let mut extras = ServiceExtras {
        pre_start: fields.take_or_default("pre_start", |view| list(step)(view.at_most(MAX_STEPS)?)),
        ..ServiceExtras::default()
    };
    for step in &mut extras.pre_start {
        step.image.take_if(|image| *image == container.image);
    }

    if !extras.pre_start.is_empty() {
        extras.store(container);
    }

    extras.pre_start
}

fn step(view: View<'_>) -> Option<PreStartStep> {
    // The spec stores all fields, even if they are omitted.
    view.findings.charge_budget(Size::items(14), view.at())?;

    let mut fields = view.fields()?;
    let image = fields.take("image", non_empty);
    let process = Hook {
        command: fields.take_or_default("command", words::command),
        user: fields.take("user", string),
        privileged: fields.take_or_default("privileged", boolean),
        working_dir: fields.take("working_dir", string),
        environment: fields.take_or_default("environment", environment),
    };
    fields.take("per_replica", |view| {
        boolean(view)?.then(|| {
            view.invalid::<()>(
                "per_replica must be false: a step runs once in the cluster; move work for each \
                 replica into its entrypoint",
            )
        })
    });
    fields.close();

    if image.is_none() && view.node.get("command").is_none() {
        return view.invalid("a step of pre_start needs a command or an image");
    }

    Some(PreStartStep {
        process,
        image,
        digest: None,
    })
}
