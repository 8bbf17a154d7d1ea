//! Services with `build:`: which images are built, and what the cluster receives.

use std::collections::BTreeMap;

use jaco_core::error::ErrorCode;
use jaco_core::id::NodeName;
use jaco_core::images::bases::check_bases;
use jaco_core::images::building::{BuildOptions, rank_architectures};
use jaco_core::images::push::{self, PushedImage};
use jaco_core::images::view::image::ImageList;
use jaco_core::manifest::spec::PullPolicy;
use jaco_core::manifest::{Build, Builds, ResolveRequest, Source, builds, resolve, service_builds};
use jaco_core::notice::Notice;
use jaco_testkit::builders::Cluster;

use crate::support::{JACO, Project, lines};

const COMPOSE: &str = "\
services:
  web:
    image: registry.test/shop/web:dev
    build: ./web
  api:
    build: {context: api, dockerfile: Dockerfile.prod, args: {V: '1'}, target: run, tags: [x]}
  db: {image: d}
";

fn request<'a>(sources: &'a [Source; 2], builds: Builds<'a>) -> ResolveRequest<'a> {
    ResolveRequest {
        jaco: &sources[0],
        compose: &sources[1],
        overrides: &[],
        compose_has_base_dir: true,
        profiles: &[],
        strict: false,
        builds,
    }
}

fn sources(compose: &str) -> [Source; 2] {
    [("stack/jaco.yaml", JACO), ("stack/compose.yaml", compose)].map(|(name, text)| Source {
        name: name.to_owned(),
        text: text.to_owned(),
    })
}

#[test]
fn builds_are_read_from_the_compose_file() {
    let sources = sources(COMPOSE);
    let found = builds(&request(&sources, Builds::Assumed), &Project::default()).unwrap();
    let web = Build {
        service: "web".to_owned(),
        image: Some("registry.test/shop/web:dev".to_owned()),
        context: "stack/web".to_owned(),
        ..Build::default()
    };
    let api = Build {
        service: "api".to_owned(),
        context: "stack/api".to_owned(),
        dockerfile: Some("Dockerfile.prod".to_owned()),
        args: BTreeMap::from([("V".to_owned(), "1".to_owned())]),
        target: Some("run".to_owned()),
        ..Build::default()
    };
    assert_eq!(found, [web, api]);
}

#[test]
fn built_images_replace_build_keys() {
    let sources = sources(COMPOSE);
    let refused = resolve(&request(&sources, Builds::Refused), &Project::default());
    assert_eq!(
        lines(&refused.report),
        "stack/compose.yaml:6:5 validation_failed services.api.image: service \"api\" needs an \
         `image`; `jaco deploy` builds one"
    );
    let assumed = resolve(&request(&sources, Builds::Assumed), &Project::default());
    assert_eq!(lines(&assumed.report), "");

    let images = [
        ("web", "registry.test/shop/web:0123"),
        ("api", "jaco/shop/api:4567"),
    ];
    let images = images.map(|(service, image)| (service.to_owned(), image.to_owned()));
    let images = BTreeMap::from(images);
    let built = resolve(
        &request(&sources, Builds::Done(&images)),
        &Project::default(),
    );
    let services = built.spec.unwrap().services;
    for (name, image) in &images {
        assert_eq!(&services[name.as_str()].container.image, image);
    }
    assert_eq!(services["web"].pull_policy, PullPolicy::Missing);
    // An image that only the nodes have is never pulled.
    assert_eq!(services["api"].pull_policy, PullPolicy::Never);
}

#[test]
fn services_sharing_an_image_get_the_built_one() {
    let compose = "services:\n  web: {build: ., image: 'registry.test/shop:3'}\n  \
                   worker: {image: 'registry.test/shop:3'}\n  \
                   other: {image: 'registry.test/shop:2'}\n";
    let sources = sources(compose);
    let built = "registry.test/shop:0123".to_owned();
    let images = BTreeMap::from([("web".to_owned(), built.clone())]);
    let request = request(&sources, Builds::Done(&images));
    let services = resolve(&request, &Project::default())
        .spec
        .unwrap()
        .services;
    let image = |name: &str| &services[name].container.image;
    assert_eq!((image("web"), image("worker")), (&built, &built));
    assert_eq!(image("other"), "registry.test/shop:2");
}

#[test]
fn image_is_pushed_to_all_or_named_nodes() {
    let state = Cluster::of(3).state;
    let targets = |names: &[&str]| {
        let image = PushedImage {
            to: names.iter().map(|name| NodeName::new(*name)).collect(),
            ..PushedImage::default()
        };
        let plan = push::plan(&state, &ImageList::default(), &image);
        plan.map(|plan| plan.len()).map_err(|error| error.code)
    };
    assert_eq!(targets(&[]), Ok(3));
    assert_eq!(targets(&["n2"]), Ok(1));
    assert_eq!(targets(&["n2", "n4"]), Err(ErrorCode::NodeNotFound));
}

#[test]
fn built_service_has_no_notice_about_its_build_key() {
    let sources = sources("services: {web: {build: ., image: w}, api: {build: ., image: a}}\n");
    let images = BTreeMap::from([("web".to_owned(), "jaco/shop/web:1".to_owned())]);

    let resolved = resolve(
        &request(&sources, Builds::Done(&images)),
        &Project::default(),
    );
    let paths: Vec<&str> = resolved
        .notices
        .iter()
        .map(|notice| &*notice.path)
        .collect();
    assert_eq!(paths, ["services.api.build"]);
}

#[test]
fn earlier_build_is_recognized_by_its_name() {
    let build = |image: Option<&str>| Build {
        image: image.map(str::to_owned),
        ..Build::default()
    };
    let local = build(None);
    let published = build(Some("registry.test:5000/web"));

    assert!(local.produces("jaco/shop/web:0123456789ab"));
    assert!(!local.produces("nginx:1"));
    assert!(published.produces("registry.test:5000/web:0123456789ab"));
    assert!(!published.produces("registry.test:5000/web:v2"));

    assert!(!published.selects_image() && build(Some("web:v2")).selects_image());
    assert!(local.is_same_image(&build(Some("web"))) && !local.is_same_image(&published));
}

#[test]
fn strict_build_reads_only_the_project() {
    let project = Project::default().variable("TOKEN", "hunter2");

    for (build, is_rejected) in [
        ("{args: [TOKEN]}", true),
        ("../other", true),
        ("{dockerfile: /home/Dockerfile}", true),
        ("{args: [TOKEN=1, UNSET]}", false),
        ("{context: web, dockerfile: ../Dockerfile}", false),
    ] {
        let sources = sources(&format!("services: {{web: {{build: {build}}}}}"));
        let strict = ResolveRequest {
            strict: true,
            ..request(&sources, Builds::Assumed)
        };

        let report = lines(&resolve(&strict, &project).report);
        assert_eq!(report.contains("--strict"), is_rejected, "{build}");
    }
}

#[test]
fn image_for_docker_hub_keeps_its_host_and_is_pulled() {
    let sources = sources("services: {web: {build: ., image: 'docker.io/team/web:dev'}}");
    let found = builds(&request(&sources, Builds::Assumed), &Project::default()).unwrap();
    let built = [(
        "web".to_owned(),
        found[0].repository().unwrap() + ":0123456789ab",
    )]
    .into();

    let spec = resolve(
        &request(&sources, Builds::Done(&built)),
        &Project::default(),
    )
    .spec;
    assert_eq!(
        spec.unwrap().services["web"].pull_policy,
        PullPolicy::Missing
    );
}

#[test]
fn arm_client_builds_for_the_nodes_or_the_platform() {
    let nodes = ["s390x", "amd64", "amd64"].map(str::to_owned);
    let ranked = rank_architectures(&nodes, &["linux/aarch64".to_owned()]);

    for (keys, platform) in [
        ("build: .", "linux/amd64"),
        ("build: ., platform: linux/arm/v7", "linux/arm/v7"),
        (
            "build: {platforms: [linux/arm64, linux/s390x]}",
            "linux/s390x",
        ),
    ] {
        let sources = sources(&format!("services: {{web: {{{keys}}}}}"));
        let found = service_builds(&request(&sources, Builds::Assumed), &Project::default());

        let flags = BuildOptions::of(&found.unwrap()[0], &ranked).flags();
        assert_eq!(flags, [format!("--platform={platform}")]);
    }
}

#[test]
fn image_of_another_build_is_refused_as_a_base() {
    let sources = sources("services: {base: {build: base, image: base}, web: {build: web}}");
    let all = service_builds(&request(&sources, Builds::Assumed), &Project::default()).unwrap();

    for (dockerfile, is_refused) in [
        ("FROM base:latest AS base", true),
        ("ARG T=latest\nARG B=base:${T}\nFROM $B", true),
        ("ARG B=base\nFROM debian\nARG B=other\nFROM $B", true),
        ("\u{feff}FROM \"base\"", true),
        ("FROM debian AS Base\nFROM base", false),
        ("ARG B=\"base\"\nfrom --platform=$P ${B}", true),
        ("FROM debian\nCOPY --from=base /a /a", true),
        (
            "FROM debian AS base\nFROM base\nCOPY --from=base /a /a",
            false,
        ),
    ] {
        let checked = check_bases(&all[1], dockerfile.as_bytes(), &all);
        assert_eq!(checked.is_err(), is_refused, "{dockerfile}");
    }
}

#[test]
fn built_image_is_shared_under_each_of_its_names() {
    let built = "jaco/shop/web:0123";
    let images = BTreeMap::from([("web".to_owned(), built.to_owned())]);

    for (web, name, is_shared) in [
        ("build: ., image: app", "app:latest", true),
        ("build: ., image: app", "docker.io/library/app", true),
        ("build: ., image: app", "shop-web", false),
        ("build: .", "shop-web", true),
        ("build: .", "shop_web:latest", true),
        ("build: .", "shop-web:1", false),
        ("build: {tags: [extra]}", "extra", true),
    ] {
        let sources = sources(&format!(
            "services: {{web: {{{web}}}, worker: {{image: '{name}'}}}}"
        ));
        let request = request(&sources, Builds::Done(&images));
        let spec = resolve(&request, &Project::default()).spec.unwrap();

        let image = spec.services["worker"].container.image.as_str();
        assert_eq!(image, if is_shared { built } else { name }, "{web}");
    }
}

#[test]
fn other_build_is_found_in_mounts_and_contexts() {
    for (contexts, dockerfile, is_refused) in [
        ("", "FROM shop-base", true),
        ("", "FROM shop-web", false),
        ("", "RUN \\\r\n# a\n --mount=dst=/a,from=shop-base ls", true),
        ("parent: 'docker-image://shop-base'", "FROM parent", true),
        ("shop-base: 'docker-image://a'", "FROM shop-base", false),
    ] {
        let sources = sources(&format!(
            "services:\n  base: {{build: base}}\n  \
             web: {{build: {{additional_contexts: {{{contexts}}}}}}}"
        ));
        let all = service_builds(&request(&sources, Builds::Assumed), &Project::default()).unwrap();

        let checked = check_bases(&all[1], dockerfile.as_bytes(), &all);
        assert_eq!(checked.is_err(), is_refused, "{dockerfile}");
    }
}

#[test]
fn build_with_a_secret_never_keeps_an_earlier_image() {
    let sources = sources(
        "services: {web: {build: {secrets: [key]}}, api: {build: .}}\n\
         secrets: {key: {environment: KEY}}",
    );
    let project = Project::default().variable("KEY", "new");
    let all = service_builds(&request(&sources, Builds::Assumed), &project).unwrap();

    assert!(!BuildOptions::of(&all[0], &[]).allows_reuse());
    assert!(BuildOptions::of(&all[1], &[]).allows_reuse());
}

#[test]
fn lower_case_dockerfile_is_the_fallback() {
    let build = Build::default();

    assert_eq!(
        build.dockerfile_name(|name| name == "dockerfile"),
        "dockerfile"
    );
    assert_eq!(build.dockerfile_name(|_| true), "Dockerfile");
    assert_eq!(build.dockerfile_name(|_| false), "Dockerfile");
}

#[test]
fn builder_gets_no_path_with_a_tilde() {
    let sources = sources(
        "services: {web: {build: {context: ~/web, ssh: [git=~/key], \
         additional_contexts: {lib: ~/lib}}}}",
    );
    let mut all = service_builds(&request(&sources, Builds::Assumed), &Project::default()).unwrap();

    all[0].expand_home(|path| path.replace('~', "/ada"));

    assert_eq!(all[0].build.context, "/ada/web");
    assert_eq!(
        BuildOptions::of(&all[0], &[]).flags(),
        ["--build-context=lib=/ada/lib", "--ssh=git=/ada/key"]
    );
}

#[test]
fn no_build_pulls_only_an_image_of_known_origin() {
    for (image, is_pinned, is_accepted) in [
        ("app", false, false),
        ("team/app:1", false, false),
        ("app@sha256:0123", true, true),
        ("registry.test/app:1", false, true),
        ("registry.test/app:0123456789ab", true, true),
    ] {
        let build = Build {
            image: Some(image.to_owned()),
            ..Build::default()
        };

        assert_eq!(build.pins_image(), is_pinned, "{image}");
        assert_eq!(build.require_registry().is_ok(), is_accepted, "{image}");
    }
}

#[test]
fn node_drops_cache_to_with_a_notice() {
    let sources = sources("services: {web: {build: {cache_to: [type=inline]}}}");
    let all = service_builds(&request(&sources, Builds::Assumed), &Project::default()).unwrap();

    let options = BuildOptions::of(&all[0], &[]);
    assert_eq!(options.flags(), ["--cache-to=type=inline"]);
    assert_eq!(options.notice_for_node(), Some(Notice::IgnoredCacheExport));

    let on_node = options.for_node();
    assert!(on_node.flags().is_empty());
    assert_eq!(on_node.notice_for_node(), None);
}
