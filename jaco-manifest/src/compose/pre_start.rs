//! Decodes the steps of a service's `pre_start`.

use super::{parts, words};
use crate::classify::HONOURED_SERVICE_KEYS;
use crate::extras::{PreStartStep, StepContainer, StepVolume};
use crate::read::{Fields, KeyRefusal, View, boolean, environment, list, non_empty, string};
use crate::size::Size;
use crate::spec::{ContainerSpec, Hook};

/// Maximum number of steps of one service. The state holds a copy of its spec for each.
const MAX_STEPS: usize = 8;
const MAX_VOLUMES: usize = 32;
const OTHER_KEYS: &str = "set it on the service, from which the step inherits it, or turn the step \
                          into a service that this one awaits";

pub(super) fn steps(fields: &mut Fields<'_>, container: &ContainerSpec) -> Vec<PreStartStep> {
    let mut steps = fields.take_or_default("pre_start", |view| {
        list(|item| step(item, container))(view.at_most(MAX_STEPS)?)
    });

    for step in &mut steps {
        step.image.take_if(|image| *image == container.image);
    }
    steps
}

fn step(view: View<'_>, service: &ContainerSpec) -> Option<PreStartStep> {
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
    let own = StepContainer {
        entrypoint: fields.take_text("entrypoint", words::command),
        cap_drop: fields.take_or_default("cap_drop", list(string)),
        read_only: fields.take_or_default("read_only", boolean),
        extra_hosts: fields.take_or_default("extra_hosts", parts::extra_hosts),
        volumes: fields.take_or_default("volumes", |view| {
            list(|item| volume(item, service))(view.at_most(MAX_VOLUMES)?)
        }),
    };
    fields.close_with(|key| {
        HONOURED_SERVICE_KEYS
            .iter()
            .find(|(name, _)| *name == key)?;
        KeyRefusal::unsupported(&[(key, OTHER_KEYS)], key)
    });

    if image.is_none() && own.entrypoint.is_none() && view.node.get("command").is_none() {
        return view.invalid("a step of pre_start needs a command or an image");
    }

    Some(PreStartStep {
        process,
        image,
        digest: None,
        conversion: None,
        container: Some(own).filter(|own| *own != StepContainer::default()),
    })
}

/// Decodes a mount. It must be a volume of the service, which decides the node and the rights.
fn volume(view: View<'_>, service: &ContainerSpec) -> Option<StepVolume> {
    let volume = if let Some(text) = view.node.as_text() {
        let (key, rest) = text.split_once(':').unwrap_or((text, ""));
        let (target, options) = rest.split_once(':').unwrap_or((rest, ""));

        StepVolume {
            key: key.to_owned(),
            target: target.to_owned(),
            read_only: options.split(',').any(|option| option == "ro"),
        }
    } else {
        let mut fields = view.fields()?;
        fields.take("type", string);
        let volume = StepVolume {
            key: fields.take_or_default("source", string),
            target: fields.take_or_default("target", string),
            read_only: fields.take_or_default("read_only", boolean),
        };
        fields.close();
        volume
    };

    if service.mount_of(&volume.key).is_none() || !volume.target.starts_with('/') {
        return view.invalid(
            "a step can mount only a named volume of its service, at an absolute path; add the \
             mount to the service, from which the step inherits it",
        );
    }
    Some(volume)
}
