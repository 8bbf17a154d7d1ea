//! Set-ups of Traefik, each with the requests that reach its application and those that must not.
//!
//! In `traefik_setups.txt`, `app` and `gate` add a label to the application or to a second
//! container. `R.`, `M.` and `S.` abbreviate the prefixes of routers, middlewares and services.

use serde_json::{Value, json};

/// The flags that every set-up has.
const FLAGS: [&str; 3] = [
    "--providers.docker=true",
    "--entrypoints.web.address=:80",
    "--entrypoints.websecure.address=:443",
];

/// A compose file with Traefik and two labelled containers.
#[derive(Clone, Debug)]
pub struct TraefikSetup {
    pub name: &'static str,
    pub flags: Vec<&'static str>,
    /// The entries of Traefik's `ports`.
    pub ports: Vec<&'static str>,
    app: Vec<String>,
    gate: Vec<String>,
    /// URLs without a scheme that reach the application through Traefik, and should through JACO.
    pub served: Vec<&'static str>,
    /// URLs that do not reach it through Traefik.
    pub refused: Vec<&'static str>,
}

/// Returns the set-ups in the order of the file.
pub fn all() -> Vec<TraefikSetup> {
    let sections = include_str!("traefik_setups.txt").split("\n== ");
    sections.skip(1).map(TraefikSetup::parse).collect()
}

impl TraefikSetup {
    fn parse(section: &'static str) -> Self {
        let values = |key: &'static str| {
            let lines = section.lines().skip(1);
            lines
                .filter_map(move |line| line.strip_prefix(key))
                .map(str::trim)
        };
        let words = |key: &'static str| values(key).flat_map(str::split_whitespace).collect();
        let has_ports = values("ports").next().is_some();

        Self {
            name: section.lines().next().unwrap_or_default(),
            flags: FLAGS.into_iter().chain(values("flag")).collect(),
            ports: if has_ports {
                words("ports")
            } else {
                vec!["80:80", "443:443"]
            },
            app: values("app").map(label).collect(),
            gate: values("gate").map(label).collect(),
            served: words("serves"),
            refused: words("refuses"),
        }
    }

    /// Returns the compose file, given the other keys of both containers. Traefik's profile is off.
    pub fn compose(&self, mut app: Value, mut gate: Value) -> String {
        app["labels"] = json!(self.app);
        gate["labels"] = json!(self.gate);
        let proxy = json!({
            "image": "traefik:v3",
            "profiles": ["proxy"],
            "command": self.flags,
            "ports": self.ports,
        });

        json!({"services": {"proxy": proxy, "app": app, "gate": gate}}).to_string()
    }
}

fn label(short: &str) -> String {
    match short.split_at(2) {
        ("R.", rest) => format!("traefik.http.routers.{rest}"),
        ("M.", rest) => format!("traefik.http.middlewares.{rest}"),
        ("S.", rest) => format!("traefik.http.services.{rest}"),
        _ => short.to_owned(),
    }
}
