//! `jaco doctor`: reports problems of the cluster and how to fix them.

use jaco_client::messages;
use jaco_core::view::doctor::Diagnosis;

use crate::connection::{client, with_retries};
use crate::{Context, Failure};

/// Exit code when problems were found. The output lists them.
pub(super) const EXIT_PROBLEMS_FOUND: u8 = 1;

pub(crate) async fn run(context: &Context) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let consistent = context.global.consistent;
    let request = messages::ReadRequest { consistent };
    let diagnosis: Diagnosis = with_retries(|| client.diagnose(request)).await?;
    context.printer.document(&diagnosis, render)?;
    if diagnosis.findings.is_empty() {
        Ok(())
    } else {
        Err(Failure::Silent(EXIT_PROBLEMS_FOUND))
    }
}

pub(super) fn render(diagnosis: &Diagnosis) -> String {
    let findings = diagnosis.findings.iter().map(|finding| {
        let place = finding.node.as_ref().map(|node| format!("{node}: "));
        let place = place.unwrap_or_default();
        let problem = &finding.problem;
        let advice = finding.advice.replace('\n', "\n     ");
        format!("{place}{problem}\n  -> {advice}\n")
    });

    let text: String = findings.collect();
    if text.is_empty() {
        "No problems found\n".to_owned()
    } else {
        text
    }
}
