//! The help and the advice that `jaco` prints without a cluster.

use std::process::Command;

use jaco_testkit::project::Project;

/// Runs `jaco` in a project, and returns its exit code and all its output.
fn jaco(line: &str) -> (i32, String) {
    let name = format!("help-{:?}", std::thread::current().id());
    let project = Project::new(&name).unwrap();
    for (file, text) in [
        ("jaco.yaml", "deployment: shop\n"),
        ("jaco.staging.yaml", "deployment: test\n"),
        ("compose.yaml", "services: {web: {image: 'w:1'}}\n"),
        (
            "pasted.yaml",
            "services: {w: {image: w, environment: {\u{a0}A: b}}}",
        ),
        ("new/README", ""),
        ("wiki/jaco.yaml", "deployment: wiki\n"),
        ("wiki/.env", "TAG=outer\n"),
        (
            "wiki/docker-compose.yml",
            "services: {pages: {image: 'chosen:1'}}\n",
        ),
        (
            "wiki/docker-compose.yaml",
            "services: {pages: {image: 'other:1'}}\n",
        ),
        (
            "wiki/compose.override.yaml",
            "services: {pages: {hostname: merged}}\n",
        ),
        (
            "wiki/live/compose.yaml",
            "services: {pages: {image: 'p:${TAG}'}}\n",
        ),
        ("wiki/live/.env", "TAG=inner\n"),
        ("blog/jaco.yaml", "deployment: blog\n"),
        ("blog/compose.yaml", "services: {posts: {image: 'p:1'}}\n"),
    ] {
        project.write(file, text).unwrap();
    }

    let output = Command::new(env!("CARGO_BIN_EXE_jaco"))
        .args(line.split_whitespace())
        .current_dir(project.dir())
        .env("JACO_LOG", "warn")
        .env("JACO_SOCKET", project.dir().join("missing.sock"))
        .output()
        .unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), text)
}

#[test]
fn bare_command_shows_the_first_step_in_30_lines() {
    let (code, text) = jaco("");

    assert_eq!(code, 2);
    assert!(text.lines().count() <= 30, "{text}");
    assert!(
        text.contains("jaco cluster up") && text.contains("  rollback "),
        "{text}"
    );
}

#[test]
fn help_has_examples_then_own_flags_then_general_ones() {
    let (_, text) = jaco("validate --help");
    let places = [
        "Examples:",
        "--strict",
        "--all",
        "General options:",
        "--format",
    ]
    .map(|word| text.find(word).unwrap());

    assert!(places.is_sorted(), "{text}");
}

#[test]
fn mistakes_are_answered_with_the_command_that_was_meant() {
    for (line, code, advice) in [
        ("up", 2, "`jaco deploy`"),
        ("up -d", 2, "`jaco deploy`"),
        ("-q up --build -d web", 2, "`jaco deploy`"),
        ("down", 2, "`jaco stop`"),
        ("down -v --remove-orphans", 2, "`jaco delete shop`"),
        ("pull", 2, "`jaco deploy --pull`"),
        ("up root@a", 2, "`jaco cluster up`"),
        ("deploy jaco.staging.yaml", 1, "--env staging"),
        ("validate jaco.staging.yaml", 1, "--env staging"),
        ("apply compose.yaml", 1, "--compose compose.yaml"),
        ("deploy ./web --build", 1, "name the folder"),
        ("deploy new -f blog/compose.yaml", 1, "has its own project"),
        ("restore shop/db", 2, "`jaco backup restore`"),
        ("backup -q list /mnt", 1, "--password-file"),
        ("validate -f pasted.yaml", 0, "starts with a no-break space"),
        ("deploy compose.yaml", 1, "--compose compose.yaml"),
        ("backup restore shop --snapshot 1f", 1, "shop/<volume>"),
        ("backup list /mnt/backups", 1, "--password-file"),
        ("backup restore shop/db --env staging", 1, "\"test\""),
        ("volume rm shop/db --env staging", 1, "\"test\""),
        ("--env staging backup store /mnt", 2, "does not support"),
    ] {
        let (exit, text) = jaco(line);

        assert!(
            exit == code && text.contains(advice),
            "{line}: {exit}: {text}"
        );
    }
}

#[test]
fn project_is_a_folder_or_its_manifest() {
    for project in ["blog", "blog/jaco.yaml", "--jaco blog/jaco.yaml"] {
        let (code, text) = jaco(&format!("validate {project} --print"));

        assert!(code == 0 && text.contains("posts"), "{text}");
    }
}

#[test]
fn files_are_chosen_as_under_docker_compose() {
    let (_, found) = jaco("validate wiki --print");
    assert!(
        found.contains("chosen:1") && found.contains("merged"),
        "{found}"
    );

    let (_, named) = jaco("validate wiki --print -f wiki/live/compose.yaml");
    assert!(named.contains("p:inner"), "{named}");
}
