//! A published port opens on no more addresses than it does under docker compose.

use jaco_core::manifest::{Bundle, parse};

use crate::support::{JACO, Project, service};

const BRIDGE: &str = "com.docker.network.bridge";

fn with_option(keys: &str, network: &str, option: &str) -> String {
    format!(
        "services: {{web: {{image: w, {keys}}}}}\n\
         networks: {{{network}: {{driver_opts: {{{BRIDGE}.{option}}}}}}}"
    )
}

fn is_accepted_when_stored(compose: &str) -> bool {
    let bundle = Bundle {
        jaco: JACO.to_owned(),
        compose: compose.to_owned(),
        ..Bundle::default()
    };
    parse(&bundle).is_ok()
}

#[test]
fn port_for_one_ip_version_is_refused() {
    for entry in [
        "'0.0.0.0:7007:7'",
        "'[::]:7007:7'",
        "'0.0.0.0:7007:7', '[::1]:7007:7'",
        "{target: 7, published: 7007, host_ip: 0.0.0.0}",
    ] {
        let compose = service(&format!("ports: [{entry}]"));

        let refused = Project::default().refused(JACO, &compose);
        assert!(refused.contains("write \"7007:7\""), "{entry}: {refused}");
        assert!(is_accepted_when_stored(&compose), "{entry}");
    }
}

#[test]
fn network_keeps_the_ports_of_its_services_on_loopback() {
    for (keys, network, is_local) in [
        ("ports: ['8080:80']", "default", true),
        ("ports: ['8080:80'], networks: [back]", "back", true),
        ("ports: ['8080:80']", "back", false),
        (
            "ports: ['0.0.0.0:8080:80', '[::]:8080:80']",
            "default",
            false,
        ),
    ] {
        let compose = with_option(keys, network, "host_binding_ipv4: 127.0.0.1");

        let web = Project::default().web(JACO, &compose);
        assert_eq!(web.ports[0].is_local, is_local, "{compose}");
    }
}

#[test]
fn network_on_the_local_segment_is_refused() {
    let compose = "services: {web: {image: w}}\nnetworks: {default: {driver: macvlan}}";

    assert!(
        Project::default()
            .refused(JACO, compose)
            .contains("no macvlan")
    );
    assert!(is_accepted_when_stored(compose));
}

#[test]
fn other_restrictions_of_a_network_are_refused() {
    for (option, is_refused) in [
        ("host_binding_ipv4: 192.0.2.1", true),
        ("enable_icc: 'false'", true),
        ("enable_ip_masquerade: false", true),
        ("gateway_mode_ipv4: isolated", true),
        ("enable_icc: true", false),
        ("name: br0", false),
    ] {
        let compose = with_option("init: true", "default", option);

        let refused = Project::default().refused(JACO, &compose);
        assert_eq!(
            refused.contains("cannot enforce"),
            is_refused,
            "{option}: {refused}"
        );
        assert!(is_accepted_when_stored(&compose), "{option}");
    }
}
