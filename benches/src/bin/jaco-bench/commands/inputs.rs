//! Generates the cluster's contents for a size, where 1 is that of a small company.

use std::fmt::Write;

use anyhow::Result;
use jaco_testkit::bed::Bed;
use jaco_testkit::project::Project;

use crate::everyday::fill_volume;

/// The amounts at size 1.
const SERVICES: usize = 5;
const ROUTES: usize = 10;
const VARIABLES: usize = 50;
const OTHER_DEPLOYMENTS: usize = 3;
const TOKENS_AND_SECRETS: usize = 5;
const LOG_LINES: usize = 10_000;
const FILES: usize = 1_000;

/// Brings the cluster from the previous size to `size`.
pub(super) fn grow(bed: &Bed, project: &Project, size: usize) -> Result<()> {
    let jaco = |words: &str| bed.host(1).jaco_text(&Vec::from_iter(words.split(' ')));
    project.write("word", "secret")?;
    let (image, word) = (bed.image("web:1"), project.path("word"));

    for number in 0..OTHER_DEPLOYMENTS * size {
        let compose = format!("services: {{web: {{image: '{image}', scale: 0}}}}");
        project
            .write("compose.yaml", &compose)?
            .write("jaco.yaml", &format!("deployment: other{number}"))?;
        jaco(&format!("apply {}", project.path("jaco.yaml")))?;
    }
    for number in 0..TOKENS_AND_SECRETS * size {
        jaco(&format!("token issue token{size}-{number} --all"))?;
        jaco(&format!("secret set secret{number} {word}"))?;
    }
    if size == 1 {
        let store = bed.host(1).directory().join("store");
        jaco(&format!("backup store {}", store.display()))?;
    }

    // `history --diff` and `rollback` need a second revision.
    for revision in 1..=2 {
        project
            .write("compose.yaml", &compose(bed, size, revision)?)?
            .write("jaco.yaml", &routes(size)?)?;
        jaco(&format!("deploy {}", project.path("jaco.yaml")))?;
    }

    fill_volume(bed, FILES * size).map(drop)
}

fn compose(bed: &Bed, size: usize, revision: usize) -> Result<String> {
    let (web, idle) = (bed.image("web:1"), bed.image("sleep:1"));
    let lines = LOG_LINES * size;
    let talk = format!(
        "busybox seq {lines} | busybox sed 's|.*|GET /catalog 200 0.012 product=&|'; exec sh /start"
    );

    let mut text = format!(
        "volumes: {{data: {{}}}}\n\
         services:\n  \
         files: {{image: '{web}', volumes: ['data:/data'], labels: [revision={revision}]}}\n  \
         talker: {{image: '{idle}', entrypoint: [sh, -c, \"{talk}\"]}}\n"
    );
    for service in 0..SERVICES * size {
        let variables = (0..VARIABLES / SERVICES).map(|key| format!("KEY_{key}={service}"));
        let variables = Vec::from_iter(variables).join(", ");
        writeln!(
            text,
            "  app{service}: {{image: '{web}', environment: [{variables}]}}"
        )?;
    }
    Ok(text)
}

fn routes(size: usize) -> Result<String> {
    let mut text = "deployment: shop\nroutes:\n".to_owned();

    for route in 0..ROUTES * size {
        let service = route * SERVICES / ROUTES;
        writeln!(
            text,
            "  - {{domain: site{route}.test, service: app{service}, port: 80, tls: off}}"
        )?;
    }
    Ok(text)
}
