//! The compose keys nested below those in [`super::classify`], grouped by mapping.
//!
//! The decoders use these tables for notices and errors, and `docs/reference/compose.md` is
//! generated from them. `make check NAME=containers` checks them against the docker compose schema.

/// The keys of one kind of mapping.
#[derive(Clone, Copy, Debug)]
pub struct Section {
    /// The key paths of such mappings or lists of them, where `*` matches any name.
    pub paths: &'static [&'static str],
    /// The supported keys, separated by spaces.
    pub honoured: &'static str,
    /// The ignored keys, each with the reason.
    pub ignored: &'static [(&'static str, &'static str)],
    /// The rejected keys, each with the reason or an alternative.
    pub refused: &'static [(&'static str, &'static str)],
}

const fn honoured(paths: &'static [&'static str], honoured: &'static str) -> Section {
    Section {
        paths,
        honoured,
        ignored: &[],
        refused: &[],
    }
}

/// All nested mappings of the compose specification that JACO reads.
pub const SECTIONS: &[Section] = &[
    ATTACHMENT,
    DEPENDENCY,
    MOUNT,
    BIND,
    MOUNTED_VOLUME,
    RESERVATIONS,
    RESTART_POLICY,
    BUILD,
    NETWORK,
    SECRET,
    CONFIG,
    honoured(
        &["services.*.blkio_config"],
        "weight weight_device device_read_bps device_write_bps device_read_iops device_write_iops",
    ),
    honoured(&["services.*.blkio_config.weight_device"], "path weight"),
    honoured(
        &[
            "services.*.blkio_config.device_read_bps",
            "services.*.blkio_config.device_read_iops",
            "services.*.blkio_config.device_write_bps",
            "services.*.blkio_config.device_write_iops",
        ],
        "path rate",
    ),
    honoured(
        &[
            "services.*.configs",
            "services.*.secrets",
            "services.*.build.secrets",
        ],
        "source target uid gid mode",
    ),
    honoured(&["services.*.devices"], "source target permissions"),
    honoured(&["services.*.env_file"], "path required format"),
    honoured(&["services.*.extends"], "service file"),
    honoured(
        &[
            "services.*.gpus",
            "services.*.deploy.resources.reservations.devices",
        ],
        "driver count device_ids capabilities options",
    ),
    honoured(
        &["services.*.healthcheck"],
        "test interval timeout retries start_period start_interval disable",
    ),
    honoured(&["services.*.logging"], "driver options"),
    honoured(
        &["services.*.ports"],
        "target published host_ip protocol mode name app_protocol",
    ),
    honoured(
        &["services.*.post_start", "services.*.pre_stop"],
        "command user privileged working_dir environment",
    ),
    honoured(
        &["services.*.pre_start"],
        "command image user privileged working_dir environment per_replica",
    ),
    honoured(
        &["services.*.ulimits.*", "services.*.build.ulimits.*"],
        "soft hard",
    ),
    honoured(&["services.*.volumes.tmpfs"], "size mode"),
    honoured(
        &["services.*.deploy.placement"],
        "constraints preferences max_replicas_per_node",
    ),
    honoured(&["services.*.deploy.placement.preferences"], "spread"),
    honoured(&["services.*.deploy.resources"], "limits reservations"),
    honoured(&["services.*.deploy.resources.limits"], "cpus memory pids"),
    honoured(
        &[
            "services.*.deploy.update_config",
            "services.*.deploy.rollback_config",
        ],
        "parallelism delay monitor order failure_action max_failure_ratio",
    ),
    honoured(&["include"], "path env_file project_directory"),
    honoured(&["volumes.*"], "name external driver driver_opts labels"),
    honoured(
        &[
            "networks.*.external",
            "volumes.*.external",
            "secrets.*.external",
            "configs.*.external",
        ],
        "name",
    ),
];

const OWN_NETWORK: &str = "JACO creates the network and assigns its subnet";
pub(crate) const NETWORK_OPTIONS: &str =
    "only host_binding_ipv4 has an effect, and other options that restrict access are refused";

pub(crate) const ATTACHMENT: Section = Section {
    paths: &["services.*.networks.*"],
    honoured: "aliases interface_name",
    ignored: &[
        (
            "ipv4_address",
            "JACO assigns addresses; services find each other by name",
        ),
        ("ipv6_address", "JACO networks are IPv4 only"),
        (
            "priority",
            "JACO attaches networks in the order of their names",
        ),
        (
            "gw_priority",
            "JACO attaches networks in the order of their names",
        ),
    ],
    refused: &[
        ("link_local_ips", "JACO assigns addresses"),
        ("mac_address", "JACO assigns addresses"),
        ("driver_opts", "use sysctls or interface_name"),
    ],
};

pub(crate) const DEPENDENCY: Section = Section {
    paths: &["services.*.depends_on.*"],
    honoured: "condition required restart",
    ignored: &[],
    refused: &[],
};

pub(crate) const MOUNT: Section = Section {
    paths: &["services.*.volumes"],
    honoured: "type source target read_only bind volume tmpfs",
    ignored: &[("consistency", "it has no meaning on Linux")],
    refused: &[("image", "copy the files into the service's image")],
};

pub(crate) const BIND: Section = Section {
    paths: &["services.*.volumes.bind"],
    honoured: "propagation create_host_path selinux",
    ignored: &[],
    refused: &[("recursive", "binds always include the mounts below them")],
};

pub(crate) const MOUNTED_VOLUME: Section = Section {
    paths: &["services.*.volumes.volume"],
    honoured: "nocopy subpath",
    ignored: &[("labels", "set them where the volume is declared")],
    refused: &[],
};

pub(crate) const RESERVATIONS: Section = Section {
    paths: &["services.*.deploy.resources.reservations"],
    honoured: "cpus memory devices",
    ignored: &[],
    refused: &[(
        "generic_resources",
        "use node labels and placement constraints",
    )],
};

pub(crate) const RESTART_POLICY: Section = Section {
    paths: &["services.*.deploy.restart_policy"],
    honoured: "condition delay max_attempts",
    ignored: &[(
        "window",
        "the count restarts after a replica has run for 10 s",
    )],
    refused: &[],
};

pub(crate) const BUILD: Section = Section {
    paths: &["services.*.build"],
    honoured: "context dockerfile dockerfile_inline args labels target network cache_from \
               extra_hosts pull no_cache platforms cache_to additional_contexts entitlements \
               no_cache_filter privileged secrets shm_size ssh ulimits",
    ignored: &[
        ("tags", "the image is tagged by its content"),
        ("provenance", "JACO does not use it"),
        ("sbom", "JACO does not use it"),
        ("isolation", "it is for Windows containers"),
    ],
    refused: &[],
};

pub(crate) const NETWORK: Section = Section {
    paths: &["networks.*"],
    honoured: "external internal labels",
    ignored: &[
        ("name", "only an external network keeps its name"),
        ("driver", OWN_NETWORK),
        ("driver_opts", NETWORK_OPTIONS),
        ("ipam", OWN_NETWORK),
        ("attachable", OWN_NETWORK),
        ("enable_ipv4", OWN_NETWORK),
        ("enable_ipv6", "JACO networks are IPv4 only"),
    ],
    refused: &[],
};

pub(crate) const SECRET: Section = Section {
    paths: &["secrets.*"],
    honoured: "file environment external",
    ignored: &[
        ("name", "only an external secret keeps its name"),
        ("labels", "the content is bundled with the deployment"),
    ],
    refused: &[
        ("driver", "use `jaco secret set`"),
        ("driver_opts", "use `jaco secret set`"),
        ("template_driver", "fill in the template before you deploy"),
    ],
};

pub(crate) const CONFIG: Section = Section {
    paths: &["configs.*"],
    honoured: "file environment content external",
    ignored: &[
        ("name", "only an external config keeps its name"),
        ("labels", "the content is bundled with the deployment"),
    ],
    refused: &[("template_driver", "use variables in `content`")],
};
