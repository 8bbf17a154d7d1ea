//! A preview gets no variable or secret of production.

use super::*;

#[test]
fn secret_file_of_production_must_be_repeated() {
    let secrets = "secrets: {key: {file: key}}\n";
    let compose = format!("services: {{web: {{image: w, secrets: [key]}}}}\n{secrets}");
    let project = branch("pr-1").file("key", "production");

    let refusal = project.refused(JACO, &compose);
    assert!(
        refusal.contains("secrets.key is the secret of shop"),
        "{refusal}"
    );

    let repeated = project.merge_over("compose.preview.yaml", secrets);
    assert_eq!(lines(&repeated.resolve(JACO, &compose).report), "");
}

#[test]
fn indirect_secret_of_production_is_refused() {
    let web = "services: {web: {image: w, secrets: [key]}}\n";
    let secrets = "secrets: {key: {file: key}}";
    let project = || branch("pr-1").file("key", "a").file("more.yaml", secrets);
    let labels = "secrets: {key: {labels: {a: b}}}";

    for (project, rest) in [
        (project(), "secrets: {key: {file: '${KEY:-key}'}}"),
        (project(), "secrets: {key: {x-command: cat key}}"),
        (project(), "include: [more.yaml]"),
        (project().merge_over("compose.prod.yaml", secrets), ""),
        (
            project().merge_over("compose.preview.yaml", labels),
            secrets,
        ),
    ] {
        let refusal = project.refused(JACO, &format!("{web}{rest}"));
        assert!(refusal.contains("is the secret of shop"), "{refusal}");
    }
}

#[test]
fn indirect_env_file_of_production_must_be_repeated() {
    let web = "services: {web: {image: w, env_file: prod.env}}";
    let project = || {
        branch("pr-1")
            .file("prod.env", "KEY=a")
            .file("more.yaml", web)
    };

    for (project, compose) in [
        (
            project(),
            "services: {web: {image: w, env_file: '${FILE:-prod.env}'}}",
        ),
        (
            project(),
            "services: {web: {extends: {file: more.yaml, service: web}}}",
        ),
        (project(), "include: [more.yaml]"),
        (
            project().merge_over("compose.prod.yaml", web),
            "services: {web: {image: w}}",
        ),
    ] {
        let refusal = project.refused(JACO, compose);
        assert!(refusal.contains("has the variables of shop"), "{refusal}");

        let repeated = project.merge_over("compose.preview.yaml", web);
        assert_eq!(lines(&repeated.resolve(JACO, compose).report), "");
    }
}

#[test]
fn included_project_gets_no_variable_of_production() {
    let project = branch("pr-1")
        .file(
            "web/compose.yaml",
            "services: {web: {image: 'w:${KEY:-none}'}}",
        )
        .file("web/.env", "KEY=production");

    let web = project.web(JACO, "include: [web/compose.yaml]");
    assert_eq!(web.container.image, "w:none");
}

#[test]
fn variables_of_production_are_no_fallback() {
    let project = branch("pr-1")
        .file(".env", "KEY=production")
        .file("own", "A=1");
    let jaco = format!("{JACO}environment: .env\npreviews: {{environment: own}}\n");

    let web = project.web(
        &jaco,
        "services: {web: {image: 'w:${KEY:-none}-${A}-${JACO_PREVIEW}'}}",
    );
    assert_eq!(web.container.image, "w:none-1-pr-1");
    let refusal = project.refused(&jaco, "services: {web: {image: w, env_file: .env}}");
    assert!(
        refusal.contains(".env has the variables of shop"),
        "{refusal}"
    );
}

#[test]
fn mount_cannot_copy_an_env_file_of_production() {
    let jaco = format!("{JACO}environment: app/live.env\n");
    let listed = "services: {web: {env_file: app/live.env}}";

    for source in ["./app", "./app/live.env"] {
        let project = branch("pr-1").file("app/live.env", "KEY=production");
        let compose = format!("services: {{web: {{image: w, volumes: ['{source}:/a:ro']}}}}");

        let refusal = project.refused(&jaco, &compose);
        assert!(refusal.contains("has the variables of shop"), "{refusal}");

        let shared = project.merge_over("compose.preview.yaml", listed);
        assert_eq!(shared.refused(&jaco, &compose), "");
    }
}
