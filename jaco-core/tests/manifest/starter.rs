//! Tests that `jaco init` writes a `jaco.yaml` that makes the unchanged compose file valid.

use jaco_core::error::Report;
use jaco_core::manifest::spec::DeploymentSpec;
use jaco_core::manifest::{Builds, ResolveRequest, Source, Starter, starter, trial_domain};

use crate::support::{JACO, Project};

fn begin(compose: &str, domain: Option<&str>) -> Starter {
    begin_in(&Project::default(), compose, domain)
}

fn begin_in(project: &Project, compose: &str, domain: Option<&str>) -> Starter {
    generate(project, compose, domain).unwrap()
}

fn generate(project: &Project, compose: &str, domain: Option<&str>) -> Result<Starter, Report> {
    let source = |name: &str, text: &str| Source {
        name: name.to_owned(),
        text: text.to_owned(),
    };
    let request = ResolveRequest {
        builds: Builds::Refused,
        jaco: &source("jaco.yaml", JACO),
        compose: &source("compose.yaml", compose),
        overrides: &[],
        compose_has_base_dir: true,
        profiles: &[],
        strict: false,
    };
    starter(&request, domain, project)
}

/// Returns the resulting deployment, and its routes as `domain/path service:port`.
fn deployed(compose: &str) -> (DeploymentSpec, Vec<String>) {
    let jaco = begin(compose, Some("shop.example.com")).text;
    let spec = Project::default().spec(&jaco, compose);
    let routes = spec.routes.iter();
    let routes = routes.map(|it| format!("{}{} {}:{}", it.domain, it.path, it.service, it.port));
    (spec.clone(), routes.collect())
}

#[test]
fn published_web_ports_become_routes() {
    let compose = "services:\n  web: {image: w, ports: ['80:8080', '443:8443', '9000:9000']}\n  \
                   db: {image: d, ports: [{target: 5432, published: 5432}]}\n";
    let (spec, routes) = deployed(compose);
    assert_eq!(routes, ["shop.example.com web:8443"]);
    assert!(spec.routes[0].rules.upstream_tls);
    let ports = |service: &str| spec.services[service].ports.iter().map(|port| port.host);
    assert_eq!(ports("web").collect::<Vec<_>>(), [9000]);
    assert_eq!(ports("db").collect::<Vec<_>>(), [5432]);

    let open = begin(compose, None);
    assert_eq!(open.without_domain, ["web"]);
    let refused = Project::default().refused(&open.text, compose);
    assert!(refused.contains("YOUR-DOMAIN"), "{refused}");
}

#[test]
fn compose_name_becomes_the_deployment_name() {
    let text = begin("name: My_Shop\nservices: {web: {image: w}}\n", None).text;
    assert!(text.contains("deployment: my-shop\n"), "{text}");
    let text = begin("services: {web: {image: w}}\n", None).text;
    assert!(text.contains(JACO), "{text}");
}

#[test]
fn second_web_service_gets_a_subdomain() {
    let compose = "services:\n  web: {image: w, ports: ['80:80']}\n  \
                   api: {image: a, ports: ['443:443']}\n";
    let routes = ["shop.example.com web:80", "api.shop.example.com api:443"];
    assert_eq!(deployed(compose).1, routes);
}

#[test]
fn trial_domain_points_at_the_node_without_tls() {
    let compose = "services: {web: {image: w, ports: ['80:80']}}\n";
    for (address, domain) in [
        ("192.0.2.7", "shop.192-0-2-7.sslip.io"),
        ("2001:db8::7", "shop.2001-db8-0-0-0-0-0-7.sslip.io"),
        ("::1", "shop.0-0-0-0-0-0-0-1.sslip.io"),
    ] {
        assert_eq!(trial_domain("shop", address.parse().unwrap()), domain);
        let spec = Project::default().spec(&begin(compose, Some(domain)).text, compose);
        let route = &spec.routes[0];
        assert_eq!((route.domain.as_str(), route.tls), (domain, false));
    }
}

#[test]
fn proxy_labels_become_routes() {
    let rule = "traefik.http.routers.a.rule: 'Host(`a.test`) && PathPrefix(`/api`)'";
    let port = "traefik.http.services.a.loadbalancer.server.port: 3000";
    for (service, route) in [
        (format!("labels: {{{rule}, {port}}}"), "a.test/api app:3000"),
        (
            "labels: ['traefik.http.routers.x.rule=Host(`a.test`)'], expose: [8000]".to_owned(),
            "a.test app:8000",
        ),
        (
            "labels: {caddy: a.test, caddy.reverse_proxy: '{{upstreams 81}}'}".to_owned(),
            "a.test app:81",
        ),
        (
            "environment: [VIRTUAL_HOST=a.test]".to_owned(),
            "a.test app:80",
        ),
    ] {
        let compose = format!(
            "services:\n  app: {{image: a, {service}}}\n  \
             proxy: {{image: p, ports: ['80:80', '443:443']}}\n"
        );
        let (spec, routes) = deployed(&compose);
        assert_eq!(routes, [route], "{compose}");
        assert_eq!(spec.services["proxy"].ports, []);
    }
}

#[test]
fn stripped_prefix_is_carried_over() {
    let rule = "traefik.http.routers.a.rule: 'Host(`a.test`) && PathPrefix(`/api`)', \
                traefik.http.routers.a.middlewares: 'zip, cut@docker', \
                traefik.http.middlewares.zip.compress: true";
    let cut = |of: &str| format!("traefik.http.middlewares.cut.stripprefix.prefixes: {of}");
    for (service, is_stripped) in [
        (format!("labels: {{{rule}, {}}}", cut("/api")), true),
        (format!("labels: {{{rule}, {}}}", cut("/other")), false),
        (
            "environment: [VIRTUAL_HOST=a.test, VIRTUAL_PATH=/api, VIRTUAL_DEST=/]".to_owned(),
            true,
        ),
    ] {
        let compose = format!("services: {{app: {{image: a, {service}}}}}\n");
        let (spec, routes) = deployed(&compose);
        assert_eq!(routes, ["a.test/api app:80"]);
        assert_eq!(spec.routes[0].strip_path, is_stripped, "{compose}");
    }
}

#[test]
fn host_network_service_publishes_no_ports() {
    let compose = "services: {web: {image: w, network_mode: host, ports: ['80:80', '9000:9']}}\n";
    let (spec, routes) = deployed(compose);
    assert!(routes.is_empty() && spec.services["web"].ports.is_empty());
}

#[test]
fn plain_compose_file_gets_a_minimal_starter() {
    let starter = begin("services: {web: {image: w}}\n", None);
    assert_eq!(
        starter.text.lines().skip(1).collect::<Vec<_>>(),
        ["deployment: shop"]
    );
    for needs_it in ["privileged: true", "volumes: ['/var/run/docker.sock:/s']"] {
        let compose = format!("services: {{web: {{image: w, {needs_it}}}}}\n");
        let starter = begin(&compose, None);
        assert!(
            starter.text.contains("allow_privileged: true"),
            "{needs_it}"
        );
        deployed(&compose);
    }
}

/// Returns the routes for a value of `--domain`, as `domain service:port`.
fn routes_for(compose: &str, domain: &str) -> Vec<String> {
    let spec = Project::default().spec(&begin(compose, Some(domain)).text, compose);

    spec.routes
        .iter()
        .map(|route| format!("{} {}:{}", route.domain, route.service, route.port))
        .collect()
}

#[test]
fn domain_goes_to_the_only_published_web_port() {
    let compose = "services:\n  web: {image: w, ports: ['8080:80', '5000:5000/udp']}\n  \
                   db: {image: d, ports: ['5432:5432']}\n";

    assert_eq!(routes_for(compose, "a.test"), ["a.test web:80"]);
    assert!(begin(compose, Some("a.test")).routes("a.test"));
}

#[test]
fn unclear_domain_is_commented_out_or_named_explicitly() {
    for (ports, candidates) in [("'81:81', '82:82'", 2), ("'127.0.0.1:8080:81'", 1), ("", 0)] {
        let compose = format!("services: {{web: {{image: w, ports: [{ports}]}}}}\n");

        let starter = begin(&compose, Some("a.test"));
        assert!(!starter.routes("a.test"), "{}", starter.text);
        assert_eq!(starter.withheld_routes.len(), candidates);
        assert!(routes_for(&compose, "a.test").is_empty());

        assert_eq!(routes_for(&compose, "a.test=web:81"), ["a.test web:81"]);
    }
}

#[test]
fn chosen_domain_keeps_the_restrictions_of_the_proxy() {
    let compose = "services: {web: {image: w, \
                   environment: [VIRTUAL_HOST=a.test, NETWORK_ACCESS=internal]}}";

    let text = begin(compose, Some("a.test=web:81")).text;
    assert!(text.contains("port: 81\n    allow: "), "{text}");
    assert_eq!(routes_for(compose, "b.test=web:81"), ["a.test web:80"]);
}

#[test]
fn watchtower_becomes_update() {
    let enabled = "labels: [com.centurylinklabs.watchtower.enable=true]";
    let disabled = "labels: {com.centurylinklabs.watchtower.enable: false}";
    let monitored = "labels: [com.centurylinklabs.watchtower.monitor-only=true]";

    for (tower, web, expected) in [
        ("command: --interval 30 --cleanup", "", Some("roll")),
        ("", disabled, None),
        ("", monitored, Some("notify")),
        ("", "volumes: [/data]", Some("notify")),
        ("", "pull_policy: never", None),
        ("command: log-viewer", "", Some("notify")),
        ("entrypoint: [a, --monitor-only]", "", Some("notify")),
        ("environment: [WATCHTOWER_LABEL_ENABLE=1]", "", None),
        ("command: --label-enable", enabled, Some("roll")),
    ] {
        let compose = format!(
            "services:\n  web: {{image: a, healthcheck: {{test: b}}, {web}}}\n  \
             tower: {{image: b/watchtower, {tower}}}\n"
        );
        let text = begin(&compose, None).text;

        let mode = text.split("update: ").nth(1);
        assert_eq!(
            mode.and_then(|rest| rest.split(' ').next()),
            expected,
            "{compose}"
        );
        assert!(text.contains("name: tower\n    replicas: 0"), "{text}");
    }
}

#[test]
fn reader_of_a_data_folder_does_not_get_a_copy() {
    let project = Project::default().file("data/logs/all", &"x".repeat(17 << 20));
    let compose = "services: {app: {image: app, volumes: ['./data:/d']}, \
                   backup: {image: backup, volumes: ['./data:/d:ro', './data/logs:/l:ro']}}";

    let text = begin_in(&project, compose, None).text;
    assert_eq!(
        Vec::from_iter(project.spec(&text, compose).volumes.into_keys()),
        ["./data", "./data/logs"]
    );
}

#[test]
fn domain_is_not_given_to_a_tool_next_to_the_site() {
    for (site, tool, expected) in [
        ("ports: ['127.0.0.1:8000:80']", "image: adminer:4", ""),
        ("expose: [80]", "image: axllent/mailpit", ""),
        ("expose: [80]", "image: t", "shop.example.com other:81"),
    ] {
        let compose = format!(
            "services: {{site: {{image: s, {site}}}, other: {{{tool}, ports: ['8001:81']}}}}"
        );
        assert_eq!(deployed(&compose).1.concat(), expected, "{compose}");
    }
}

#[test]
fn login_that_labels_add_later_is_not_ignored() {
    let compose = |labels: &str| {
        format!(
            "services: {{web: {{image: w, labels: [\
             'traefik.http.routers.a.rule=Host(`a.test`) && PathPrefix(`/admin/`)', {labels}]}}}}"
        )
    };
    let refused = |keys: &str, labels: &str| {
        let jaco = format!("{JACO}routes: [{{domain: a.test, service: web, port: 80, {keys}}}]");
        Project::default().refused(&jaco, &compose(labels))
    };
    assert_eq!(refused("", ""), "");

    let allow = "traefik.http.routers.a.middlewares=m, \
                 traefik.http.middlewares.m.ipallowlist.sourcerange=10.0.0.0/8";
    for labels in [allow, "traefik.http.routers.a.middlewares=sso@file"] {
        let error = refused("", labels);
        assert!(error.contains("may restrict a.test/admin"), "{error}");
        assert_eq!(refused("deny: [10.0.0.1]", labels), error);
        assert_eq!(refused("public: true", labels), "");
        assert_eq!(refused("allow: [10.0.0.0/8]", labels), "");

        let error = refused("path: /admin/api", labels);
        assert!(error.contains("may restrict a.test/admin"), "{error}");
        assert_eq!(refused("path: /other", labels), "");

        let labels = &format!(
            "{labels}, 'traefik.http.routers.b.rule=Host(`c.test`) && PathPrefix(`/admin/`)'"
        );
        let staging = format!("{JACO}routes: [{{domain: b.test, service: web, port: 80}}]");
        let error = Project::default().refused(&staging, &compose(labels));
        assert!(error.contains("may restrict b.test/admin"), "{error}");
    }
}

#[test]
fn web_port_that_no_route_replaces_drops_the_site() {
    for (keys, drops_site) in [
        ("ports: ['80:80']", false),
        ("ports: ['8080:80']", false),
        ("ports: ['10.0.0.1:80:80']", true),
        ("ports: ['127.0.0.1:80:80']", true),
        ("ports: ['80:80'], networks: [back]", true),
    ] {
        let compose = format!(
            "services: {{web: {{image: w, {keys}}}}}\nnetworks: {{back: {{internal: true}}}}"
        );
        assert_eq!(begin(&compose, None).drops_site, drops_site, "{keys}");
    }
}

#[test]
fn shell_must_not_change_the_routes() {
    let compose = "services: {web: {image: 'w:${TAG:-1}', ports: ['${BIND:-0.0.0.0}:80:80']}}";

    for (name, is_refused) in [("TAG", false), ("BIND", true)] {
        let mut project = Project::default();
        project.inputs.shell = Some([(name.to_owned(), "127.0.0.1".to_owned())].into());
        assert_eq!(generate(&project, compose, None).is_err(), is_refused);
    }
}
