//! Runs `jaco validate` and `jaco init` without a cluster, with and without a `jaco.yaml`.

use std::process::{Command, Output};

use jaco_testkit::project::Project;

fn validate(project: &Project, arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_jaco"));
    let command = command.arg("validate").args(arguments);
    command.current_dir(project.dir()).output().unwrap()
}

#[test]
fn regression_compose_file_validates_without_jaco_yaml() {
    let project = Project::new("alone").unwrap();
    let compose = "services: {web: {image: 'w:1', command: [echo, $$A, 'costs 5$']}}\n";
    project.write("other.yaml", compose).unwrap();
    let printed = validate(&project, &["--compose", "other.yaml", "--print"]);
    assert!(printed.status.success(), "{printed:?}");
    let printed = String::from_utf8(printed.stdout).unwrap();
    assert!(
        printed.contains("$$A") && printed.contains("costs 5$$"),
        "{printed}"
    );

    // The printed document is itself a valid compose file.
    project.write("compose.yaml", &printed).unwrap();
    let again = validate(&project, &["--print"]);
    assert_eq!(String::from_utf8(again.stdout).unwrap(), printed);

    project.write("bad.yaml", "services: {web: {}}\n").unwrap();
    assert_eq!(
        validate(&project, &["--compose", "bad.yaml"]).status.code(),
        Some(1)
    );
    // A file that is named explicitly must exist.
    let missing = validate(&project, &["--jaco", "jaco.yaml"]);
    assert_eq!(missing.status.code(), Some(1), "{missing:?}");
}

#[test]
fn override_file_is_discovered_unless_files_are_named() {
    let project = Project::new("overrides").unwrap();
    let image = |tag: &str| format!("services: {{web: {{image: 'w:{tag}'}}}}\n");
    project
        .write(
            "compose.yml",
            "services: {web: {image: 'w:1', user: '7'}}\n",
        )
        .unwrap()
        .write("compose.override.yaml", &image("2"))
        .unwrap()
        .write("prod.yaml", &image("3"))
        .unwrap();
    let printed = |arguments: &[&str]| {
        let printed = validate(&project, &[&["--print"], arguments].concat());
        String::from_utf8(printed.stdout).unwrap()
    };
    let found = printed(&[]);
    assert!(found.contains("w:2") && found.contains("user"), "{found}");
    let named = printed(&["--compose", "compose.yml", "--compose", "prod.yaml"]);
    assert!(named.contains("w:3") && named.contains("user"), "{named}");
}

#[test]
fn init_writes_jaco_yaml_and_never_overwrites() {
    let project = Project::new("init").unwrap();
    let compose = "services: {web: {image: 'w:1', ports: ['80:8080']}}\n";
    project.write("compose.yaml", compose).unwrap();
    assert_eq!(validate(&project, &[]).status.code(), Some(1));
    let init = |arguments: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_jaco"));
        let command = command.arg("init").args(arguments);
        command.current_dir(project.dir()).output().unwrap()
    };
    let written = init(&["--domain", "shop.example.com"]);
    assert!(written.status.success(), "{written:?}");
    assert!(validate(&project, &[]).status.success());
    assert_eq!(init(&[]).status.code(), Some(1));
}

#[test]
fn init_prints_the_command_that_sets_a_login() {
    let project = Project::new("login").unwrap();
    let labels = "{caddy: a.test, caddy.reverse_proxy: '{{upstreams}}', \
                  caddy.basic_auth.Ann: $$2a$$14$$hash}";
    let compose = format!("name: shop\nservices: {{web: {{image: 'w:1', labels: {labels}}}}}\n");
    project.write("compose.yaml", &compose).unwrap();
    let mut init = Command::new(env!("CARGO_BIN_EXE_jaco"));
    let output = init.arg("init").current_dir(project.dir()).output();
    let notes = String::from_utf8(output.unwrap().stderr).unwrap();
    let command = "printf '%s\\n' 'Ann:$2a$14$hash' | jaco secret set shop-web-users\n";
    assert!(notes.contains(command), "{notes}");
    assert!(validate(&project, &[]).status.success());
}

#[test]
fn compose_file_variable_selects_files_in_any_encoding() {
    let project = Project::new("listed").unwrap();
    project
        .write(".env", "COMPOSE_FILE=a.yaml:b.yaml\n")
        .unwrap();
    project
        .write("a.yaml", "services: {web: {image: 'w:1', user: $UNSET}}\n")
        .unwrap();
    let units = "\u{feff}services: {web: {image: 'w:2'}}\r\n".encode_utf16();
    let bytes: Vec<u8> = units.flat_map(u16::to_le_bytes).collect();
    std::fs::write(project.path("b.yaml"), bytes).unwrap();
    let output = validate(&project, &["--print"]);
    assert!(
        String::from_utf8_lossy(&output.stdout).contains("w:2"),
        "{output:?}"
    );
    assert!(String::from_utf8_lossy(&output.stderr).contains("\"UNSET\" is not set"));
}

#[test]
fn link_out_of_the_project_is_reported_or_refused() {
    let (project, home) = (
        Project::new("linked").unwrap(),
        Project::new("home").unwrap(),
    );
    home.write("key", "A=1\n")
        .unwrap()
        .write("other.yaml", "{}")
        .unwrap();
    std::os::unix::fs::symlink(home.dir(), project.path("conf")).unwrap();
    for (keys, more) in [
        ("env_file: conf/key", ""),
        ("volumes: ['./conf/key:/key:ro']", ""),
        ("secrets: [key]", "secrets: {key: {file: conf/key}}"),
        ("", "include: [conf/other.yaml]"),
    ] {
        let compose = format!("services: {{web: {{image: w, {keys}}}}}\n{more}");
        project.write("compose.yaml", &compose).unwrap();
        for (flags, code) in [(&[][..], 0), (&["--strict"], 1)] {
            let output = validate(&project, flags);
            let message = String::from_utf8_lossy(&output.stderr);
            assert!(message.contains("is a link to"), "{compose}: {message}");
            assert_eq!(output.status.code(), Some(code), "{compose}");
        }
    }
}

fn init(project: &Project, arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_jaco"));
    let command = command.arg("init").args(arguments);
    command.current_dir(project.dir()).output().unwrap()
}

#[test]
fn honoured_keys_are_listed_only_on_request() {
    let project = Project::new("quiet").unwrap();
    let compose = "services: {web: {image: w, restart: always, expose: [80]}}\n";
    project.write("compose.yaml", compose).unwrap();
    let printed = |arguments| String::from_utf8(validate(&project, arguments).stdout).unwrap();

    let quiet = printed(&[]);
    assert!(
        quiet.contains("services.web.expose") && !quiet.contains("restart"),
        "{quiet}"
    );
    assert!(printed(&["--all"]).contains("services.web.restart"));
}

#[test]
fn platform_os_constraint_is_valid_if_linux_meets_it() {
    let project = Project::new("platform").unwrap();

    for (test, is_valid) in [
        ("== linux", true),
        ("!= windows", true),
        ("== windows", false),
    ] {
        let placement = format!("{{constraints: [node.platform.os {test}]}}");
        let compose =
            format!("services: {{web: {{image: w, deploy: {{placement: {placement}}}}}}}\n");
        project.write("compose.yaml", &compose).unwrap();

        assert_eq!(validate(&project, &[]).status.success(), is_valid, "{test}");
    }
}

#[test]
fn init_reports_a_domain_that_got_no_route() {
    let project = Project::new("unrouted").unwrap();
    project
        .write("compose.yaml", "services: {web: {image: w}}\n")
        .unwrap();

    let unknown = init(&project, &["--domain", "a.test=api:80"]);
    assert_eq!(unknown.status.code(), Some(1), "{unknown:?}");

    let notes = String::from_utf8(init(&project, &["--domain", "a.test"]).stderr).unwrap();
    assert!(notes.contains("a.test has no route"), "{notes}");
}

#[test]
fn init_never_makes_a_volume_of_the_build_context() {
    let project = Project::new("context").unwrap();
    let compose = "services: {web: {build: ., volumes: ['.:/app']}}\n";
    project.write("compose.yaml", compose).unwrap();
    project.write("app.bin", &"x".repeat(17 << 20)).unwrap();

    assert!(init(&project, &[]).status.success());
    let written = std::fs::read_to_string(project.path("jaco.yaml")).unwrap();
    assert!(written.contains(".: config"), "{written}");
    assert!(validate(&project, &[]).status.success());
}

#[test]
fn commands_of_manifests_need_consent_and_must_succeed() {
    let project = Project::new("consent").unwrap();
    project
        .write("compose.yaml", "services: {web: {image: 'web:${TAG:?}'}}")
        .unwrap();
    let plan = |command: &str, flags: &[&str]| {
        let jaco = format!("deployment: shop\nenvironment: [{{command: {command}}}]");
        project.write("jaco.yaml", &jaco).unwrap();

        let output = Command::new(env!("CARGO_BIN_EXE_jaco"))
            .args(["plan", "--socket", "unused.sock"])
            .args(flags)
            .env("XDG_CONFIG_HOME", project.dir())
            .current_dir(project.dir())
            .output();
        String::from_utf8(output.unwrap().stderr).unwrap()
    };

    assert!(plan("touch ran", &[]).contains("`touch ran`; pass --allow-commands"));
    assert!(validate(&project, &[]).status.success());
    assert!(!validate(&project, &["--print"]).status.success());
    assert!(!project.dir().join("ran").exists());

    for (command, reason) in [
        ("echo", "printed nothing"),
        ("sh -c 'echo TAG=1; exit 3'", "exit status: 3"),
        ("./missing", "could not be run"),
        ("cat /dev/zero", "printed more than"),
    ] {
        let errors = plan(command, &["--allow-commands"]);
        assert!(errors.contains(reason), "{errors}");
    }
}

#[test]
fn stored_compose_file_selects_files_of_the_project() {
    let project = Project::new("stored-list").unwrap();
    for (name, text) in [
        ("shop/jaco.yaml", "deployment: shop\nenvironment: [cluster]"),
        ("shop/compose.yaml", "services: {web: {image: 'w:dev'}}"),
        ("shop/live.yaml", "services: {web: {image: 'w:live'}}"),
        ("other.yaml", "services: {web: {image: other}}"),
    ] {
        project.write(name, text).unwrap();
    }
    let read = |list: &str| {
        let jaco = project.dir().join("shop/jaco.yaml");
        let mut manifests = jaco_client::project::read(&jaco, &[]).unwrap();
        manifests.inputs_mut().cluster =
            Some([("COMPOSE_FILE".to_owned(), list.to_owned())].into());
        manifests.with_listed_files()
    };

    let bundle = read("compose.yaml:live.yaml").unwrap().bundle().unwrap();
    assert!(bundle.compose.contains("w:live"));
    assert!(read("../other.yaml").is_err());
}
