//! Generates `/etc/resolv.conf` for containers, so that they query the node's resolver directly.
//!
//! Docker's embedded resolver would answer hostnames itself and, depending on its version and on
//! `ndots`, would not forward service names.

use resolv_conf::Config;

use crate::manifest::spec::ContainerSpec;

/// The path of the file in a container.
pub const PATH: &str = "/etc/resolv.conf";

/// Docker's default: names without a dot are queried verbatim before the search domains.
const NDOTS: &str = "ndots:0";

/// Returns the file for a container. As with Docker, the search domains in the host's file `host`
/// apply if the container sets none.
pub fn text(spec: &ContainerSpec, host: &str) -> String {
    let (host, _) = Config::parse_with_errors(host.as_bytes());
    let mut search: Vec<&str> = match spec.dns_search.as_slice() {
        [] => host
            .get_last_search_or_domain()
            .map(String::as_str)
            .collect(),
        own => own.iter().map(String::as_str).collect(),
    };
    // A single dot means no search domains.
    search.retain(|domain| *domain != ".");
    let mut options: Vec<&str> = spec.dns_opt.iter().map(String::as_str).collect();
    if !options.iter().any(|option| option.starts_with("ndots:")) {
        options.push(NDOTS);
    }
    let servers = spec.dns.iter().map(|server| format!("nameserver {server}"));
    let search = (!search.is_empty()).then(|| format!("search {}", search.join(" ")));
    let options = format!("options {}", options.join(" "));
    let lines = servers.chain(search).chain([options]);
    lines.map(|line| line + "\n").collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOST: &str = "nameserver 192.0.2.1\ndomain old.example\nsearch a.example b.example\n\
                        options ndots:5 edns0\n";

    fn spec(change: impl FnOnce(&mut ContainerSpec)) -> ContainerSpec {
        let mut spec = ContainerSpec {
            dns: vec!["10.42.0.1".to_owned()],
            ..ContainerSpec::default()
        };
        change(&mut spec);
        spec
    }

    #[test]
    fn host_search_domains_are_inherited_but_not_options() {
        let expected = "nameserver 10.42.0.1\nsearch a.example b.example\noptions ndots:0\n";
        assert_eq!(text(&spec(|_| ()), HOST), expected);
        let expected = "nameserver 10.42.0.1\noptions ndots:0\n";
        assert_eq!(text(&spec(|_| ()), "search .\n"), expected);
    }

    #[test]
    fn service_settings_override_the_host() {
        let own = spec(|spec| {
            spec.dns_search = vec!["c.example".to_owned()];
            spec.dns_opt = vec!["ndots:1".to_owned(), "timeout:3".to_owned()];
        });
        let expected = "nameserver 10.42.0.1\nsearch c.example\noptions ndots:1 timeout:3\n";
        assert_eq!(text(&own, HOST), expected);
        let none = spec(|spec| spec.dns_search = vec![".".to_owned()]);
        assert!(!text(&none, HOST).contains("search"));
    }
}
