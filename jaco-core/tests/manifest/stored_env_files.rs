//! Stored variables in place of an `env_file`, and production's secrets in other environments.

use jaco_core::images::build_inputs::check_env_files;
use jaco_core::manifest::{Builds, ResolveRequest, Source, resolve, service_builds};
use jaco_testkit::manifests::Sample;

use crate::support::{Project, lines};

const JACO: &str = "deployment: shop\nenvironment: [cluster]\n";

fn source(name: &str, text: &str) -> Source {
    Source {
        name: name.to_owned(),
        text: text.to_owned(),
    }
}

fn stored() -> Project {
    let mut project = Project::default().file("common.env", "A=file\nC=file");
    project.inputs.cluster = Some(
        ["A", "B"]
            .map(|name| (name.to_owned(), "stored".to_owned()))
            .into(),
    );
    project
}

fn staging() -> Project {
    let mut project = stored()
        .file(".env", "A=live\nLIVE=live")
        .file("key", "live")
        .file("test", "test");
    project.inputs.overlay = Some(source("jaco.staging.yaml", "deployment: test"));
    project
}

/// Returns the variables of a service with these keys, or the errors.
fn variables(project: &Project, jaco: &str, keys: &str) -> String {
    let resolved = project.resolve(jaco, &format!("services: {{web: {{image: w, {keys}}}}}"));
    let Some(spec) = resolved.spec else {
        return lines(&resolved.report);
    };

    let environment = spec.services["web"].container.environment.iter();
    Vec::from_iter(environment.map(|(name, value)| format!("{name}={value}"))).join(" ")
}

#[test]
fn stored_variables_have_the_rank_of_the_absent_file() {
    for (keys, expected) in [
        ("env_file: .env", "A=stored B=stored"),
        ("env_file: .env, environment: [A=own]", "A=own B=stored"),
        ("env_file: [common.env, .env]", "A=stored B=stored C=file"),
        ("env_file: [.env, common.env]", "A=file B=stored C=file"),
        (
            "env_file: [{path: .env, required: false}]",
            "A=stored B=stored",
        ),
        ("env_file: [{path: .env.local, required: false}]", ""),
    ] {
        assert_eq!(variables(&stored(), JACO, keys), expected, "{keys}");
    }
}

#[test]
fn absent_file_without_stored_variables_has_advice() {
    let unlisted = variables(&stored(), "deployment: shop", "env_file: .env");
    assert!(unlisted.contains("`environment: [cluster]`"), "{unlisted}");

    let mut project = stored();
    project.inputs.cluster = Some([].into());
    assert!(variables(&project, JACO, "env_file: .env").contains("no variables are stored"));
}

#[test]
fn other_environments_ignore_the_file_of_production() {
    assert_eq!(
        variables(&staging(), JACO, "env_file: .env"),
        "A=stored B=stored"
    );

    let mut preview = stored().file(".env", "LIVE=live");
    preview.inputs.preview = Some("pr-1".to_owned());
    let jaco = format!("{JACO}previews: {{environment: [cluster]}}");
    assert_eq!(
        variables(&preview, &jaco, "env_file: .env"),
        "A=stored B=stored"
    );
}

#[test]
fn secret_of_staging_needs_a_source_of_its_own() {
    let compose = "{services: {web: {image: w, secrets: [key]}}, secrets: {key: {file: key}}}";

    for (entry, is_refused) in [
        ("{}", true),
        ("null", true),
        ("{labels: {stage: test}}", true),
        ("{x-command: vault}", true),
        ("{file: test}", false),
        ("!override {environment: A}", false),
    ] {
        let request = ResolveRequest {
            jaco: &source("jaco.yaml", JACO),
            compose: &source("compose.yaml", compose),
            overrides: &[source(
                "compose.staging.yaml",
                &format!("secrets: {{key: {entry}}}"),
            )],
            compose_has_base_dir: true,
            profiles: &[],
            strict: false,
            builds: Builds::Refused,
        };

        let report = lines(&resolve(&request, &staging()).report);
        assert_eq!(
            report.contains("keeps the `file` of shop"),
            is_refused,
            "{entry}: {report}"
        );
    }
}

#[test]
fn build_of_a_preview_gets_no_env_file_of_production() {
    let check = |project: &Project, deployment: &str, shared: &str, read: &str| {
        let builds = Sample::new("shop", "services: {web: {build: .}}")
            .with(
                "jaco.yaml",
                format!("{JACO}previews: {{environment: [{shared}]}}"),
            )
            .with_request(|request| service_builds(request, project))
            .unwrap();

        check_env_files(&builds[0], &deployment.into(), &[&read.to_owned()])
    };

    let mut project = stored().file(".env", "LIVE=live");
    assert!(check(&project, "shop", "cluster", ".env").is_ok());
    assert!(check(&staging(), "test", "cluster", ".env").is_err());

    project.inputs.preview = Some("pr-1".to_owned());
    assert!(check(&project, "shop.pr-1", "cluster", ".env").is_err());
    assert!(check(&project, "shop.pr-1", "cluster", "app.py").is_ok());
    assert!(check(&project, "shop.pr-1", ".env", ".env").is_ok());
}

#[test]
fn stored_variable_can_refer_to_its_preview() {
    let mut project = Project::default();
    let value = "${JACO_PREVIEW_URL}/${JACO_PREVIEW}";
    project.inputs.cluster = Some([("SITE".to_owned(), value.to_owned())].into());
    project.inputs.preview = Some("pr-1".to_owned());
    project.inputs.preview_url = Some("https://a.test".to_owned());

    let jaco = format!("{JACO}previews: {{environment: [cluster]}}");
    assert_eq!(
        variables(&project, &jaco, "env_file: .env"),
        "SITE=https://a.test/pr-1"
    );
}

#[test]
fn mount_of_an_absent_env_file_is_reported() {
    let compose = "services: {web: {image: w, volumes: ['./.env:/app/.env']}}";
    let notices = stored().resolve(JACO, compose).notices;

    assert!(
        notices
            .iter()
            .any(|notice| notice.message.contains("use `env_file`"))
    );
}

#[test]
fn older_release_loses_a_variable_that_was_removed() {
    let compose = "services: {web: {image: w, env_file: .env}}";
    let mut project = stored();
    let mut old = project.resolve(JACO, compose).bundle.unwrap();

    project.inputs.cluster.as_mut().unwrap().remove("B");
    let newer = project.resolve(JACO, compose).bundle.unwrap();

    let kept = Vec::from_iter(old.keep_values_of(&newer).unwrap());
    assert_eq!(kept.len(), 1);
    let spec = jaco_core::manifest::parse(&old).unwrap();
    let environment = &spec.services["web"].container.environment;
    assert_eq!(Vec::from_iter(environment.keys()), ["A"]);
}
