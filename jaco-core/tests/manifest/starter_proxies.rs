//! `jaco init` writes an active route only if it has understood the proxy's own container.

use jaco_core::manifest::route_rules::covers;
use jaco_core::manifest::spec::RouteSpec;
use jaco_core::manifest::{Starter, starter, trial_address};
use jaco_testkit::manifests::Sample;
use jaco_testkit::traefik_setups;
use serde_json::json;

const ROUTER: &str = "labels: ['traefik.http.routers.a.rule=Host(`a.test`)']";
const SITE: &str = "labels: {caddy: a.test, caddy.reverse_proxy: '{{upstreams 80}}'}";
const VIRTUAL_HOST: &str = "environment: {VIRTUAL_HOST: a.test}";

fn written(compose: &str) -> Starter {
    let sample = Sample::new("", compose);
    sample
        .with_request(|request| starter(request, None, &sample))
        .unwrap()
}

fn behind(proxy: &str, app: &str) -> Starter {
    written(&format!(
        "services: {{proxy: {{{proxy}}}, app: {{image: a, {app}}}, \
         companion: {{image: c, volumes: ['certs:/certs', 'own:/own']}}}}\n\
         volumes: {{certs: {{}}, own: {{external: true}}}}"
    ))
}

#[track_caller]
fn assert_withheld(proxy: &str, app: &str, reason: &str) {
    let starter = behind(proxy, app);
    let reasons = starter.withheld_routes.concat();
    assert!(
        !starter.routes("a.test") && reasons.contains(reason),
        "{proxy}\n{}",
        starter.text
    );
}

#[test]
fn published_setups_expose_what_traefik_does() {
    for setup in traefik_setups::all() {
        let compose = setup.compose(json!({"image": "a"}), json!({"image": "g"}));
        let text = written(&compose).text;
        let spec = Sample::new(setup.name, &compose)
            .with("jaco.yaml", &text)
            .resolve()
            .spec
            .expect(setup.name);
        let is_open = |url: &&str| {
            let (host, path) = url.split_at(url.find('/').unwrap());
            let matches =
                |route: &&RouteSpec| route.domain.as_str() == host && covers(&route.path, path);
            let route = spec
                .routes
                .iter()
                .filter(matches)
                .max_by_key(|route| route.path.len());
            route
                .is_some_and(|route| route.service.as_str() == "app" && !route.rules.is_protected())
        };

        assert!(setup.served.iter().all(is_open), "{}\n{text}", setup.name);
        assert!(!setup.refused.iter().any(is_open), "{}\n{text}", setup.name);
    }
}

#[test]
fn traefik_that_is_not_understood_withholds_all_routes() {
    let public = "image: traefik, ports: ['80:80'], command: [--providers.docker]";
    assert!(behind(public, ROUTER).routes("a.test"));
    let with_variable = format!("{public}, environment: {{TRAEFIK_DASHBOARD_PASSWORD: a}}");
    assert!(behind(&with_variable, ROUTER).routes("a.test"));

    for (keys, reason) in [
        ("volumes: ['./t.yml:/traefik.yml']", "/traefik.yml"),
        ("volumes: ['./etc:/etc/traefik']", "/etc/traefik"),
        ("working_dir: /data/a, volumes: ['./data:/data']", "/data"),
        ("entrypoint: /start.sh", "official image"),
        ("build: .", "official image"),
    ] {
        assert_withheld(&format!("{public}, {keys}"), ROUTER, reason);
    }
    for (flags, reason) in [
        (
            "--providers.docker --providers.file.directory=/rules",
            "providers.file",
        ),
        ("--providers.docker --configFile /t.yml", "configfile"),
        ("--providers.docker --entrypoints.http.future=1", "future"),
        (
            "--providers.docker --entrypoints.http.http.middlewares[0]=sso@file",
            "sso@file",
        ),
        ("--providers.docker=false", "read labels"),
    ] {
        let proxy = format!("image: traefik, ports: ['80:80'], command: '{flags}'");
        assert_withheld(&proxy, ROUTER, reason);
    }
}

#[test]
fn port_on_one_address_withholds_all_routes() {
    for port in [
        "'127.0.0.1:443:443'",
        "'100.64.0.7:443:443'",
        "'${BIND:-}:443:443'",
        "{target: 443, published: 443, host_ip: 100.64.0.7}",
    ] {
        let traefik =
            "image: traefik, command: --providers.docker --entrypoints.https.address=:443";
        assert_withheld(
            &format!("{traefik}, ports: [{port}]"),
            ROUTER,
            "may be private",
        );

        for (image, app) in [("caddy-docker-proxy", SITE), ("nginx-proxy", VIRTUAL_HOST)] {
            let proxy = format!("image: a/{image}:1, ports: ['80:80', {port}]");
            assert_withheld(&proxy, app, "port 443");
        }
    }
}

#[test]
fn unknown_proxy_withholds_all_routes() {
    let proxy = "image: own, ports: ['443:443'], volumes: ['/run/docker.sock:/run/docker.sock']";
    for app in [ROUTER, SITE, VIRTUAL_HOST] {
        assert_withheld(proxy, app, "may be the proxy");
    }
}

#[test]
fn files_of_nginx_proxy_and_caddy_withhold_all_routes() {
    let nginx =
        |mount: &str| format!("image: nginx-proxy, ports: ['443:443'], volumes: ['{mount}']");
    assert!(behind(&nginx("certs:/etc/nginx/certs"), VIRTUAL_HOST).routes("a.test"));
    for mount in [
        "./ca.crt:/etc/nginx/certs/a.test.ca.crt",
        "./vhosts:/etc/nginx/vhost.d",
        "own:/etc/nginx/certs",
    ] {
        assert_withheld(&nginx(mount), VIRTUAL_HOST, "/etc/nginx");
    }

    let caddy = "image: caddy-docker-proxy, ports: ['443:443']";
    assert!(behind(caddy, SITE).routes("a.test"));
    let with_file = format!("{caddy}, environment: {{CADDY_DOCKER_CADDYFILE_PATH: /Caddyfile}}");
    assert_withheld(&with_file, SITE, "CADDYFILE_PATH");
    let blocked = format!("{caddy}, labels: {{caddy: 'a.test/admin*', caddy.respond: '403'}}");
    assert_withheld(&blocked, SITE, "has a path");
}

#[test]
fn scheme_and_port_are_kept_or_marked() {
    let service = "'traefik.http.services.a.loadbalancer";
    let https = format!("{service}.server.scheme=https', {service}.passhostheader=false']");
    let ports = "environment: {VIRTUAL_HOST: b.test, VIRTUAL_HOST_MULTIPORTS: 'a.test: {}'}";

    for (app, expected) in [
        (
            ROUTER.replace(']', &format!(", {https}")),
            "upstream_tls: true",
        ),
        (
            ROUTER.replace(']', &format!(", {https}")),
            "Not converted: loadbalancer.passhostheader",
        ),
        (
            format!("{ROUTER}, expose: [9090, 8080]"),
            "port: 8080 # a guess",
        ),
        (
            format!("{ROUTER}, ports: ['127.0.0.1:3000:3000']"),
            "port: 3000 # a guess",
        ),
        (
            SITE.replace("80", "https 8443"),
            "port: 8443\n    upstream_tls: true",
        ),
        (SITE.replace("80", "h2c"), "port: 80 # a guess"),
        ("labels: [traefik.enable=true]".to_owned(), "defaultRule"),
        (ports.to_owned(), "from VIRTUAL_HOST_MULTIPORTS by hand"),
    ] {
        let text = behind("image: p", &app).text;
        assert!(
            text.contains(expected) && !text.contains("b.test"),
            "{expected}\n{text}"
        );
    }
}

#[test]
fn trial_uses_a_public_address_that_has_no_route() {
    let addresses = ["10.0.0.1", "100.64.0.1", "203.0.113.7", "203.0.113.8"];
    let addresses = addresses.map(|address| address.parse().unwrap());

    let chosen = trial_address(&addresses, ["203.0.113.7".into()].iter());
    assert_eq!(chosen.unwrap().to_string(), "203.0.113.8");
    assert_eq!(trial_address(&addresses[..2], [].iter()), None);
}

#[test]
fn labels_of_a_proxy_count_when_its_profile_is_off() {
    const OFF: &str = "profiles: [prod], ports: ['80:80', '443:443']";
    let caddy = |labels: &str| format!("image: caddy-docker-proxy, {OFF}, labels: {{{labels}}}");

    assert_withheld(
        &caddy("caddy.default_bind: 100.64.0.1"),
        SITE,
        "default_bind",
    );

    let login = caddy("caddy: a.test, caddy.basic_auth.ann: '{SHA}a'");
    let starter = behind(&login, SITE);
    assert!(!starter.routes("a.test") || starter.text.contains("\n    basic_auth"));

    let blocking = format!(
        "image: traefik, {OFF}, command: ['--providers.docker', '--entrypoints.web.address=:80'], \
         labels: {{traefik.http.routers.b.rule: 'Host(`a.test`) && PathPrefix(`/admin/`)', \
         traefik.http.routers.b.service: noop@internal}}"
    );
    assert_withheld(&blocking, ROUTER, "");
}

#[test]
fn unknown_or_empty_settings_withhold_a_route() {
    let label = "labels: {com.github.nginx-proxy.nginx-proxy.ssl_verify_client: 'on'}";
    assert_withheld(
        "image: p",
        &format!("{VIRTUAL_HOST}, {label}"),
        "ssl_verify_client",
    );

    let router = "labels: {traefik.http.routers.a.rule: 'Host(`a.test`)', \
                  traefik.http.routers.a.middlewares: '${UNSET:-}'}";
    assert_withheld("image: p", router, "variable is empty");
}

#[test]
fn web_port_on_one_address_is_left_out() {
    let starter = behind("image: traefik, ports: ['100.64.0.3:443:443']", ROUTER);

    assert!(starter.text.contains("ports: []"), "{}", starter.text);
}

#[test]
fn first_value_of_a_repeated_flag_is_kept() {
    let setups = traefik_setups::all();
    let repeated = setups
        .into_iter()
        .find(|setup| setup.name.starts_with("repeated flag"));
    let mut setup = repeated.unwrap();
    setup.flags.reverse();

    let text = written(&setup.compose(json!({"image": "a"}), json!({"image": "g"}))).text;

    assert!(text.contains("allow: [192.0.2.0/24]"), "{text}");
}

#[test]
fn host_of_a_tcp_router_is_withheld() {
    let proxy = "image: traefik, ports: ['443:443'], \
                 command: ['--providers.docker', '--entrypoints.websecure.address=:443'], \
                 labels: {traefik.tcp.routers.raw.rule: 'HostSNI(`a.test`)'}";

    assert_withheld(proxy, ROUTER, "not the rule of an HTTP router");
}

const TRAEFIK: &str = "image: traefik, ports: ['80:80'], command: [--providers.docker]";
const NGINX: &str = "image: nginx-proxy, ports: ['80:80']";

fn with_item(keys: &str, item: &str) -> String {
    format!("{}, '{item}']", keys.strip_suffix(']').unwrap())
}

#[test]
fn unset_variable_opens_no_route() {
    for label in ["entrypoints", "middlewares"] {
        let app = with_item(
            ROUTER,
            &format!("traefik.http.routers.a.{label}=${{unset}}"),
        );
        assert_withheld(TRAEFIK, &app, "${unset}");
    }
    for (flag, reason) in [
        ("address=${ip}:80", "private"),
        ("http.middlewares=${unset}", "${unset}"),
    ] {
        let proxy = with_item(TRAEFIK, &format!("--entrypoints.http.{flag}"));
        assert_withheld(&proxy, ROUTER, reason);
    }
    let app = "environment: {VIRTUAL_HOST: a.test, NETWORK_ACCESS: '${unset}'}";
    assert_withheld(NGINX, app, "${unset}");

    assert!(behind(&with_item(TRAEFIK, "--log.level=${unset}"), ROUTER).routes("a.test"));
}

#[test]
fn settings_outside_of_volumes_and_flags_count_too() {
    let secret = "secrets: [{source: users, target: /etc/nginx/htpasswd/a.test}]";
    let caddy = "image: caddy-docker-proxy, ports: ['80:80']";

    for (proxy, keys, app, reason) in [
        (NGINX, secret, VIRTUAL_HOST, "htpasswd"),
        (NGINX, "environment: {OTHER: 1}", VIRTUAL_HOST, "OTHER"),
        (
            TRAEFIK,
            "profiles: [prod], env_file: a.env",
            ROUTER,
            "env_file",
        ),
        (TRAEFIK, "networks: [front]", ROUTER, "shares no network"),
        (caddy, "command: run", SITE, "`run`"),
    ] {
        assert_withheld(&format!("{proxy}, {keys}"), app, reason);
    }
    assert_withheld(TRAEFIK, &format!("deploy: {{{ROUTER}}}"), "swarm");

    let read = format!("{TRAEFIK}, env_file: [{{path: a.env, required: false}}]");
    assert!(behind(&read, ROUTER).routes("a.test"));
}

#[test]
fn port_that_a_network_keeps_private_gets_no_route() {
    let starter = written(
        "services: {app: {image: a, ports: ['80:80']}}\nnetworks: {default: {driver_opts: \
         {com.docker.network.bridge.host_binding_ipv4: 127.0.0.1}}}",
    );

    assert!(
        starter
            .withheld_routes
            .concat()
            .contains("one address only")
    );
}

#[test]
fn unconverted_rule_keeps_its_requests_from_other_routes() {
    let caddy = |to: &str| SITE.replace("{{upstreams 80}}", to);
    let nginx = |keys: &str| format!("environment: {{VIRTUAL_HOST: a.test, {keys}}}");
    let traefik = |rule: &str| format!("labels: ['traefik.http.routers.b.rule={rule}']");

    for (app, login, is_served) in [
        (SITE, caddy("/admin/* login:4180"), false),
        (SITE, caddy("/admin.php {{upstreams}}"), false),
        (SITE, caddy("/admin/* {{upstreams}}"), true),
        (SITE, "labels: {caddy: a.test}".to_owned(), true),
        (VIRTUAL_HOST, nginx("VIRTUAL_PATH: '~^/admin'"), false),
        (
            VIRTUAL_HOST,
            nginx("VIRTUAL_PATH: /a, VIRTUAL_DEST: /b"),
            false,
        ),
        (
            ROUTER,
            traefik("Host(`a.test`) && PathPrefix(`/{a}`)"),
            false,
        ),
        (ROUTER, traefik("PathPrefix(`/admin/`)"), false),
        (ROUTER, traefik("Host(`b.test`) && Path(`/admin`)"), true),
    ] {
        let text = behind(&format!("image: p, {login}"), app).text;

        assert_eq!(text.contains("\n    service: app"), is_served, "{text}");
    }
}

#[test]
fn second_service_of_a_host_gets_a_comment() {
    let text = behind(&format!("image: p, {VIRTUAL_HOST}"), VIRTUAL_HOST).text;

    assert!(text.contains("Not converted: the same route to"), "{text}");
}
