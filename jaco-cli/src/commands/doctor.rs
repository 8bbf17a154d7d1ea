//! `jaco doctor`: reports problems of the cluster and how to fix them.

use jaco_client::messages;
use jaco_core::health::doctor::{Diagnosis, Finding};
use jaco_core::moving::leftovers::second_writers;

use super::moving::local_engine;
use crate::connection::{client, with_retries};
use crate::{Context, Failure};

/// Exit code when problems were found. The output lists them.
pub(super) const EXIT_PROBLEMS_FOUND: u8 = 1;

pub(crate) async fn run(context: &Context) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let consistent = context.global.consistent;
    let request = messages::ReadRequest { consistent };
    let diagnosed = with_retries(|| client.diagnose(request));
    let (diagnosis, running) = tokio::join!(diagnosed, local_engine::running());

    let mut diagnosis = diagnosis?;
    diagnosis.findings.splice(..0, second_writers(&running));

    context.printer.document(&diagnosis, |diagnosis| {
        let findings = diagnosis.findings.iter();
        join(
            findings
                .map(|finding| format!("[{}] {}", finding.severity.as_str(), describe(finding))),
        )
    })?;

    if diagnosis.findings.is_empty() {
        Ok(())
    } else {
        Err(Failure::Silent(EXIT_PROBLEMS_FOUND))
    }
}

pub(super) fn render(diagnosis: &Diagnosis) -> String {
    join(diagnosis.findings.iter().map(describe))
}

fn describe(finding: &Finding) -> String {
    let place = finding.node.as_ref().map(|node| format!("{node}: "));
    let place = place.unwrap_or_default();
    let problem = &finding.problem;
    let advice = finding.advice.replace('\n', "\n     ");
    format!("{place}{problem}\n  -> {advice}\n")
}

fn join(findings: impl Iterator<Item = String>) -> String {
    let text: String = findings.collect();
    if text.is_empty() {
        "No problems found\n".to_owned()
    } else {
        text
    }
}
