//! The protection of a route is not lost by accident, nor to another deployment's token.

use jaco_core::access::{Rights, Role, TokenScope};
use jaco_core::cluster::Command;
use jaco_core::cluster::command::ApplyOrigin;
use jaco_core::deployments::losses::{self, Loss};
use jaco_core::deployments::rules::{check_inputs, check_revision, keep_open_routes};
use jaco_core::id::NodeName;
use jaco_core::ingress::redirect::PrefixedSite;
use jaco_core::ingress::route_rules::is_forged_identity;
use jaco_core::ingress::view::route;
use jaco_core::ingress::{htpasswd, login_servers, table};
use jaco_core::manifest::route_rules::RouteRules;
use jaco_core::manifest::spec::DeploymentSpec;
use jaco_core::manifest::{Bundle, parse};
use jaco_testkit::builders::Cluster;

use crate::node::ingress::route_rules_props::{COMPOSE, jaco, served, spec};
use crate::support::shop::with_users;
use crate::support::{Project, texts};

const BEHIND_LOGIN: &str = "domain: a.test, WEB, forward_auth: 'https://sso.test/check'";

fn named(name: &str, domain: &str) -> DeploymentSpec {
    let mut spec = spec(&[&format!("domain: '{domain}', WEB")]);
    spec.name = name.into();
    spec
}

fn token(deployment: &str, domains: &[&str]) -> Rights {
    let domains = domains
        .iter()
        .map(|domain| TokenScope::Domain((*domain).to_owned()));
    Rights {
        deployments: Some(domains.chain([deployment.into()]).collect()),
        ..Rights::of(Role::Deploy)
    }
}

fn may_add(cluster: &Cluster, domain: &str, listed: &[&str]) -> bool {
    check_revision(
        &cluster.state,
        &named("blog", domain),
        &token("blog", listed),
    )
    .is_ok()
}

#[test]
fn token_with_domains_routes_only_those() {
    let cluster = Cluster::of(1);
    let listed = ["blog.test", "*.b.test"];

    for domain in ["blog.test", "x.b.test", "x.y.b.test", "*.b.test"] {
        assert!(may_add(&cluster, domain, &listed), "{domain}");
    }
    for domain in ["x.blog.test", "b.test", "ab.test", "*"] {
        assert!(!may_add(&cluster, domain, &listed), "{domain}");
    }
}

#[test]
fn limited_token_takes_no_host_from_a_catch_all() {
    let mut cluster = Cluster::of(1);
    assert!(!may_add(&cluster, "*", &[]));

    cluster
        .deploy(spec(&["domain: '*', redirect: 'https://a.test'"]))
        .unwrap();
    assert!(may_add(&cluster, "customer.test", &[]));

    cluster.deploy(spec(&["domain: '*', WEB"])).unwrap();
    assert!(!may_add(&cluster, "customer.test", &[]));
    assert!(may_add(&cluster, "customer.test", &["customer.test"]));
}

#[test]
fn limited_token_cannot_become_a_login_server() {
    let mut cluster = Cluster::of(1);
    cluster.deploy(spec(&[BEHIND_LOGIN])).unwrap();

    assert!(!may_add(&cluster, "sso.test", &[]));
    assert!(!may_add(&cluster, "sso.test", &["*"]));
    assert!(may_add(&cluster, "sso.test", &["sso.test"]));
}

#[test]
fn login_server_does_not_follow_its_domain() {
    let (mut cluster, node) = (Cluster::of(1), NodeName::new("n1"));
    let apply = |cluster: &mut Cluster| {
        let mut shop = spec(&[BEHIND_LOGIN]);
        let notices = login_servers::pin(&cluster.state, &mut shop);
        cluster.deploy(shop).unwrap();
        cluster.settle();
        texts(&Vec::from_iter(notices)).concat()
    };
    let has_server = |cluster: &Cluster| {
        let table = table(&cluster.state, &node);
        let policy = table.find("a.test", "/").unwrap().policy.as_ref().unwrap();
        !policy.authenticators.is_empty()
    };
    cluster.state.format = 2;

    assert!(apply(&mut cluster).contains("no deployment routes sso.test"));
    cluster.deploy(named("login", "sso.test")).unwrap();
    cluster.settle();
    assert!(!has_server(&cluster));
    assert_eq!(apply(&mut cluster), "");
    assert!(has_server(&cluster));

    cluster.deploy(named("login", "old.test")).unwrap();
    cluster.settle();
    cluster.deploy(named("blog", "sso.test")).unwrap();
    cluster.settle();
    assert!(!has_server(&cluster));
    let detail = route::detail(&cluster.state, &node, &"a.test".into()).unwrap();
    assert!(
        detail.routes[0]
            .note
            .as_ref()
            .unwrap()
            .contains("deployment blog and not to login")
    );

    let bundle = cluster.state.deployments["shop"].revision().bundle.clone();
    let taken = Loss::LoginServer {
        domain: "sso.test".to_owned(),
        owner: "blog".into(),
    };
    assert_eq!(
        losses::find(&cluster.state, &bundle, &spec(&[BEHIND_LOGIN])),
        [taken]
    );

    apply(&mut cluster);
    assert!(has_server(&cluster));
}

#[test]
fn login_url_has_no_dot_segments() {
    for path in [
        "/health/../admin",
        "/health/%2e%2e/admin",
        "/health/..;/admin",
    ] {
        let route = format!("domain: a.test, WEB, forward_auth: 'https://b.test{path}'");
        let refused = Project::default().refused(&jaco(&[&route]), COMPOSE);
        assert!(refused.contains("without . or .."), "{refused}");
    }
}

#[test]
fn secret_of_basic_auth_cannot_be_mounted_by_a_limited_token() {
    let mut cluster = with_users();
    let route = "domain: a.test, WEB, basic_auth: users";
    cluster.deploy(spec(&[route])).unwrap();

    let compose =
        "services: {web: {image: w, secrets: [users]}}\nsecrets: {users: {external: true}}";
    let mounting = Project::default().spec(&jaco(&[route]), compose);
    let error = check_revision(&cluster.state, &mounting, &token("shop", &[])).unwrap_err();
    assert!(error.message.contains("only for basic_auth"), "{error}");
}

#[test]
fn other_spellings_cannot_avoid_a_limit() {
    for limit in ["rate_limit: 2/m", "max_body: 1k"] {
        let limited = format!("domain: a.test, WEB, path: /login, {limit}");
        let table = served(&["domain: a.test, WEB", &limited]);

        let open = table.find("a.test", "//login").unwrap();
        assert!(table.is_ambiguous("a.test", "//login", open), "{limit}");
        assert!(!table.is_ambiguous("a.test", "//other", open), "{limit}");
    }
}

/// Returns the rules of the last route.
fn nested_rules(routes: &[&str]) -> RouteRules {
    spec(routes).routes.pop().unwrap().rules
}

#[test]
fn nested_route_inherits_access_rules() {
    let parent = "domain: a.test, WEB, basic_auth: users, allow: private, deny: 10.9.0.0/16";
    let between = "domain: a.test, path: /api, redirect: 'https://b.test'";
    let below = |keys: &str| {
        let route = format!("domain: a.test, service: auth, port: 80, path: /api/v1, {keys}");
        nested_rules(&[parent, between, &route])
    };

    assert!(below("response_timeout: 5m").admits_same_clients(&nested_rules(&[parent])));
    assert!(!below("public: true").is_protected());

    let own = below("basic_auth: others, allow: 192.0.2.1, deny: 10.8.0.1");
    assert_eq!(own.basic_auth.unwrap().secret, "others");
    assert_eq!((own.allow.len(), own.deny.len()), (1, 2));
}

#[test]
fn inheritance_ends_at_a_public_route_and_at_a_segment() {
    let parent = "domain: a.test, WEB, path: /app, basic_auth: users";
    let public = "domain: a.test, WEB, path: /app/hooks, public: true";

    for open in ["path: /app/hooks/github", "path: /apple"] {
        let route = format!("domain: a.test, WEB, {open}");
        assert!(
            !nested_rules(&[parent, public, &route]).is_protected(),
            "{open}"
        );
    }
}

#[test]
fn pages_of_a_separate_login_server_stay_open() {
    for (url, service, is_open) in [
        ("http://auth:80/", "auth", true),
        ("https://a.test/oauth2/auth", "auth", true),
        ("http://web:80/check", "web", false),
    ] {
        let parent = format!("domain: a.test, WEB, forward_auth: '{url}'");
        let pages = format!("domain: a.test, service: {service}, port: 80, path: /oauth2");

        assert_eq!(
            nested_rules(&[&parent, &pages]).has_login(),
            !is_open,
            "{url}"
        );
    }
}

#[test]
fn stripped_path_cannot_bypass_a_protected_route() {
    let admin = "domain: a.test, WEB, path: /admin, basic_auth: users";
    let stripped = "domain: a.test, WEB, path: /v1, strip_path: true";

    let refused = Project::default().refused(&jaco(&[admin, stripped]), COMPOSE);
    assert!(refused.contains("public: true"), "{refused}");
    spec(&[admin, &format!("{stripped}, public: true")]);
}

#[test]
fn other_domain_cannot_bypass_a_protected_path() {
    let refused = |routes: &[&str]| Project::default().refused(&jaco(routes), COMPOSE);
    let admin = "domain: a.test, WEB, path: /admin, allow: private";
    let other = "domain: b.test, WEB";

    assert!(refused(&[admin, other]).contains("serves /admin without"));
    for routes in [
        &[admin, "domain: a.test, WEB"][..],
        &[admin, "domain: b.test, WEB, public: true"],
        &[admin, "domain: b.test, WEB, path: /api"],
        &[admin, "domain: b.test, service: auth, port: 80"],
        &[admin, other, &admin.replace("a.test", "b.test")],
        &["domain: a.test, WEB, allow: private", admin, other],
    ] {
        assert_eq!(refused(routes), "", "{routes:?}");
    }
}

#[test]
fn route_that_runs_open_is_closed_only_on_request() {
    let files = |keys: &str| {
        let hook = format!("domain: a.test, WEB, path: /hook, {keys}");
        let bundle = Bundle {
            jaco: jaco(&["domain: a.test, WEB, allow: private", &hook]),
            compose: COMPOSE.to_owned(),
            ..Bundle::default()
        };
        let spec = parse(&bundle).unwrap();
        (bundle, spec)
    };
    let (bundle, mut spec) = files("");
    let mut cluster = Cluster::of(1);
    cluster.must(Command::Apply {
        bundle: bundle.clone().into(),
        spec: files("public: true").1.into(),
        origin: ApplyOrigin::Files,
    });
    let check = |bundle: &Bundle, spec: &DeploymentSpec| {
        check_inputs(&cluster.state, bundle, spec, &Rights::every())
    };

    let error = check(&bundle, &spec).unwrap_err();
    assert!(error.message.contains("public: true"), "{error}");
    for keys in ["public: true", "public: false"] {
        let (bundle, spec) = files(keys);
        check(&bundle, &spec).unwrap();
    }

    keep_open_routes(&cluster.state, &bundle, &mut spec);
    assert!(!spec.routes[1].rules.is_protected());
    check(&bundle, &spec).unwrap();
}

#[test]
fn rules_on_a_pattern_are_refused() {
    for path in ["/$ADMIN", "/(a|b)", "/in/{id}", "/in/:id"] {
        let open = format!("domain: a.test, WEB, path: '{path}'");
        let protected = format!("{open}, allow: private");
        let refused = |routes: &[&str]| Project::default().refused(&jaco(routes), COMPOSE);

        assert!(refused(&[&protected]).contains("literal prefix"), "{path}");
        assert_eq!(refused(&[&open]), "");
        assert_eq!(
            refused(&["domain: a.test, WEB, allow: private", &protected]),
            ""
        );
    }
}

#[test]
fn routes_to_one_service_share_their_sticky_cookie() {
    let table = served(&[
        "domain: a.test, WEB, path: /app, sticky: true",
        "domain: a.test, WEB, path: /api, sticky: true",
        "domain: a.test, service: auth, port: 80, sticky: true",
    ]);
    let cookie = |path: &str| {
        let policy = table.find("a.test", path).unwrap().policy.as_ref().unwrap();
        policy.sticky_cookie(&"shop-web-1".into(), true)
    };

    assert_eq!(cookie("/app"), cookie("/api"));
    assert!(cookie("/app").contains("; Path=/;"));
    assert_ne!(
        cookie("/app").split('=').next(),
        cookie("/").split('=').next()
    );
}

#[test]
fn unusable_users_are_named() {
    let users = "ok:$apr1$xy$94JxxwMvxqQwA3Iid6OL9.:comment\nlocked:!\ndes:abzlUXK5ed5rs\n\
                 doubled:$$2y$$05$$a\ncut:$2y$05$a\nplain:thirteenchars1\nquoted:'$1$a$b'\n\
                 digest:realm:5ebe2294ecd0e0f08eab7690d2a6ee69\n";

    let notices = htpasswd::notices(users);
    let notices = texts(&notices);
    let names: Vec<&str> = notices
        .iter()
        .filter_map(|notice| notice.split('"').nth(1))
        .collect();
    assert_eq!(
        names,
        ["locked", "des", "doubled", "cut", "quoted", "digest"]
    );
    assert!(htpasswd::notices("database:\n  password: '*'\n").is_empty());
}

#[test]
fn secret_of_a_route_needs_a_usable_user() {
    let mut cluster = with_users();
    cluster
        .deploy(spec(&["domain: a.test, WEB, basic_auth: users"]))
        .unwrap();
    let passes =
        |name, text: &str| htpasswd::check_users(&cluster.state, name, text.as_bytes()).is_ok();

    assert!(!passes("users", "password\n") && !passes("users", "ann:\n"));
    assert!(passes("users", "ann:{PLAIN}password\n") && passes("users", "# none\n"));
    assert!(passes("other", "password\n"));
}

#[test]
fn apply_names_every_unusable_line() {
    let spec = spec(&["domain: a.test, WEB, basic_auth: users"]);
    let users = b"staff\nada: $apr1$xy$94JxxwMvxqQwA3Iid6OL9.\nbob:secret\n".to_vec();

    let notices = htpasswd::notices_of(&spec, &[(String::new(), users)].into());

    assert_eq!(notices.len(), 2, "{notices:?}");
    assert!(
        notices[0].to_string().contains("line 1") && notices[1].to_string().contains("\"ada\"")
    );
}

#[test]
fn limited_token_cannot_reserve_a_domain_as_its_login_server() {
    let mut cluster = Cluster::of(1);
    let may_apply = |cluster: &Cluster, listed: &[&str]| {
        let rights = token("shop", listed);
        check_revision(&cluster.state, &spec(&[BEHIND_LOGIN]), &rights).is_ok()
    };

    assert!(!may_apply(&cluster, &[]));
    assert!(may_apply(&cluster, &["a.test", "sso.test"]));

    cluster.deploy(named("login", "sso.test")).unwrap();
    assert!(may_apply(&cluster, &[]));
}

#[test]
fn unusable_login_server_gets_a_notice() {
    for keys in [
        "WEB, allow: private",
        "WEB, path: /other",
        "redirect: 'https://b.test'",
    ] {
        let mut shop = spec(&[BEHIND_LOGIN, &format!("domain: sso.test, {keys}")]);

        let notices = texts(&Vec::from_iter(login_servers::pin(
            &Cluster::of(1).state,
            &mut shop,
        )))
        .concat();

        assert!(notices.contains("sso.test/check"), "{keys}: {notices}");
    }
}

#[test]
fn settings_that_no_browser_would_match_are_refused() {
    for (keys, reason) in [
        ("domain: a.test, cors: 'https://b.test:443'", "without :443"),
        (
            "domain: a.test, cors: {origins: 'https://b.test', credentials: true, headers: ['*']}",
            "as a wildcard",
        ),
        ("domain: 192.0.2.7, aliases: [www]", "fully qualified"),
    ] {
        let refused = Project::default().refused(&jaco(&[&format!("{keys}, WEB")]), COMPOSE);
        assert!(refused.contains(reason), "{refused}");
    }
}

#[test]
fn limited_token_skips_no_rule_through_forward_auth() {
    let mut cluster = Cluster::of(1);
    let mut login = spec(&["domain: sso.test, WEB, rate_limit: 1/m"]);
    login.name = "login".into();
    cluster.deploy(login).unwrap();
    let check = |cluster: &Cluster, route: &str| {
        check_revision(&cluster.state, &spec(&[route]), &token("shop", &[]))
    };

    let error = check(&cluster, BEHIND_LOGIN).unwrap_err();
    assert!(error.message.contains("skip the rate_limit"), "{error}");

    cluster.deploy(spec(&[BEHIND_LOGIN])).unwrap();
    check(&cluster, BEHIND_LOGIN).unwrap();
    check(&cluster, &BEHIND_LOGIN.replace("check", "other")).unwrap_err();
}

#[test]
fn user_headers_of_all_logins_are_removed_on_each_route() {
    let login = |path: &str, header: &str| {
        let auth = format!("{{url: 'http://auth:80/', headers: [{header}]}}");
        format!("domain: a.test, WEB, path: {path}, forward_auth: {auth}")
    };
    let table = served(&[
        "domain: a.test, WEB",
        &login("/a", "X-A"),
        &login("/b", "X-B"),
    ]);

    for path in ["/", "/a", "/b"] {
        let policy = table.find("a.test", path).unwrap().policy.as_ref().unwrap();
        let auth = policy.service_auth.as_ref().unwrap();
        assert!(is_forged_identity(auth, "x-a") && is_forged_identity(auth, "x-b"));
    }
}

#[test]
fn user_headers_are_removed_on_every_way_to_the_service() {
    let is_guarded = |protected: &str, open: &str| {
        let table = served(&[
            &format!("domain: a.test, {protected}, forward_auth: 'http://auth:80/'"),
            &format!("domain: b.test, {open}"),
        ]);
        let policy = table.find("b.test", "/").unwrap().policy.as_ref();
        policy.is_some_and(|policy| policy.service_auth.is_some())
    };
    let other = "service: auth, port: 80";
    let as_canary = format!("{other}, canary: {{service: web, percent: 5}}");

    assert!(is_guarded("WEB", "WEB"));
    assert!(is_guarded("WEB", &as_canary));
    assert!(is_guarded(&as_canary, "WEB"));
    assert!(!is_guarded("WEB", other));
}

#[test]
fn redirect_keeps_tls_and_hides_the_port_of_the_service() {
    let table = served(&["domain: a.test, service: web, port: 8443, path: /wiki"]);
    let route = table.find("a.test", "/wiki").unwrap();
    let location = |origin: &str, sent| PrefixedSite::new(origin.to_owned(), route).location(sent);

    for (origin, sent) in [
        ("https://a.test", "https://a.test:8443/dir/"),
        ("https://a.test", "https://a.test:8443/wiki/dir/"),
        ("https://a.test", "http://a.test/dir/"),
        ("http://a.test", "https://a.test/dir/"),
    ] {
        assert_eq!(location(origin, sent).unwrap(), "https://a.test/wiki/dir/");
    }
    assert_eq!(location("https://a.test", "https://b.test:8443/"), None);
}

#[test]
fn salt_that_cannot_be_checked_is_named() {
    let notices = |salt: &str| htpasswd::notices(&format!("ada:$6${salt}${}\n", "a".repeat(86)));

    assert!(notices("my.salt").is_empty());
    assert!(notices("my_salt")[0].to_string().contains("salt"));
}

#[test]
fn client_headers_must_be_among_the_replaced_ones() {
    let jaco = "deployment: shop\nroutes: [{domain: a.test, service: web, port: 80, \
                forward_auth: {url: 'http://web:80/', client_headers: [Remote-User]}}]";

    let refusal = crate::support::Project::default().refused(jaco, "services: {web: {image: w}}");
    assert!(
        refusal.contains("remote-user, which headers does not list"),
        "{refusal}"
    );
}
