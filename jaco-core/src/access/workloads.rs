//! The rights that compose keys require in addition to the role `deploy`.
//!
//! `docs/reference/rights.md` is made from this table. `tests/access/workload_rights.rs` sends the
//! example of each row with every command, with and without the right.

use std::fmt::Write as _;

/// A right that a token can have in addition to its role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExtraRight {
    /// The token was issued with `--allow-host`.
    Host,
    /// The token was issued with `--allow-privileged`.
    Privileged,
    /// The token was issued without `--deployment`.
    AllDeployments,
}

impl ExtraRight {
    /// Returns the `jaco` commands that are rejected without this right.
    pub fn commands(self) -> &'static [&'static str] {
        match self {
            Self::Host | Self::Privileged => &["apply", "rollback", "scale", "exec", "run"],
            Self::AllDeployments => &["apply", "rollback"],
        }
    }
}

/// One kind of access, with an example.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WorkloadRule {
    /// The description shown in the generated page.
    pub access: &'static str,
    /// The right that this access requires.
    pub right: ExtraRight,
    /// An example service key that requests this access.
    pub example: &'static str,
    /// The top-level key that the example refers to, or empty.
    pub declared: &'static str,
}

/// The rules, in the order of the page.
pub const WORKLOAD_RULES: &[WorkloadRule] = &[
    WorkloadRule {
        access: "A host path, a device, an added capability or a namespace of the host",
        right: ExtraRight::Host,
        example: "pid: host",
        declared: "",
    },
    WorkloadRule {
        access: "A path below a directory of `workloads.allow_binds`, here `/srv`",
        right: ExtraRight::Host,
        example: "volumes: [/srv/www:/www]",
        declared: "",
    },
    WorkloadRule {
        access: "The host's network",
        right: ExtraRight::Host,
        example: "network_mode: host",
        declared: "",
    },
    WorkloadRule {
        access: "The network of a service that is on the host's network",
        right: ExtraRight::Host,
        example: "network_mode: service:agent",
        declared: "",
    },
    WorkloadRule {
        access: "A volume, external or not, that is not named `jaco_<deployment>_<key>`",
        right: ExtraRight::Host,
        example: "volumes: [data:/data]",
        declared: "volumes: {data: {external: true}}",
    },
    WorkloadRule {
        access: "A GPU driver other than `nvidia`",
        right: ExtraRight::Host,
        example: "gpus: [{driver: cdi}]",
        declared: "",
    },
    WorkloadRule {
        access: "A privileged container",
        right: ExtraRight::Privileged,
        example: "privileged: true",
        declared: "",
    },
    WorkloadRule {
        access: "The engine's socket, or a directory of JACO",
        right: ExtraRight::Privileged,
        example: "volumes: [/run/docker.sock:/docker.sock]",
        declared: "",
    },
    WorkloadRule {
        access: "A cluster secret or config that the deployment does not use yet",
        right: ExtraRight::AllDeployments,
        example: "secrets: [key]",
        declared: "secrets: {key: {external: true}}",
    },
    WorkloadRule {
        access: "A shared network that the deployment is not on yet",
        right: ExtraRight::AllDeployments,
        example: "networks: [backend]",
        declared: "networks: {backend: {external: true}}",
    },
];

/// Appends one section for each right.
pub(super) fn describe(page: &mut String) {
    for (right, title) in [
        (ExtraRight::Host, "with `--allow-host`"),
        (ExtraRight::Privileged, "with `--allow-privileged`"),
        (ExtraRight::AllDeployments, "without `--deployment`"),
    ] {
        let commands = right.commands().join("`, `");
        let _ = write!(
            page,
            "\n## A token {title}\n\nRequired by `{commands}` for a service with this access:\n\n\
             | access | example |\n|---|---|\n"
        );
        for rule in WORKLOAD_RULES.iter().filter(|rule| rule.right == right) {
            let _ = write!(page, "| {} | `{}`", rule.access, rule.example);
            if !rule.declared.is_empty() {
                let _ = write!(page, " with `{}`", rule.declared);
            }
            page.push_str(" |\n");
        }
    }
}
