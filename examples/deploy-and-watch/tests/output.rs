//! Runs the example against a test cluster. Build `jaco-bin` first, as `make test` does.

use std::process::Command;

use jaco_testkit::bed::Bed;
use jaco_testkit::project::Project;

#[test]
fn project_with_a_config_is_deployed_and_watched() -> anyhow::Result<()> {
    let bed = Bed::builder().name("fromrust").hosts(1).shared().build()?;
    bed.form_cluster()?;
    let host = bed.host(1);

    let context = host.jaco_text(&["context", "export", "--all", "ci"])?;
    let compose = format!(
        "services: {{web: {{image: '{}', configs: [motd]}}}}\nconfigs: {{motd: {{file: motd}}}}",
        bed.image("sleep:1")
    );
    let project = Project::new("fromrust")?;
    project
        .write("jaco/contexts/test.context", &context)?
        .write("jaco.yaml", "deployment: shop")?
        .write("compose.yaml", &compose)?
        .write("motd", "hello")?;

    let mut example = Command::new(env!("CARGO_BIN_EXE_deploy-and-watch"));
    example.args(["test", &project.path("jaco.yaml")]);
    example.env("XDG_CONFIG_HOME", project.dir());
    let output = bed.switch().enter(|| example.output())??;

    assert!(output.status.success(), "{output:?}");
    assert!(output.stdout.ends_with(b"shop runs revision 1\n"));
    let motd = host.jaco_text(&["exec", "shop/web", "--", "cat", "/motd"])?;
    assert_eq!(motd.trim(), "hello");
    Ok(())
}
