//! Prints a transcript in the order of time.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use super::script::action::UserAction;
use super::transcript::{ProcessRecord, SiteVisit, StepRecord, Transcript};

pub(super) fn write(f: &mut fmt::Formatter<'_>, transcript: &Transcript) -> fmt::Result {
    let mut lines = Vec::from_iter(
        transcript
            .visits
            .iter()
            .map(|visit| (visit.at, site(visit))),
    );
    lines.dedup_by(|(_, later), (_, earlier)| later == earlier);

    let mut revisions = BTreeSet::new();
    for step in &transcript.steps {
        lines.push((step.began, format!("${} {}", step.number, step.typed)));
        lines.extend(results(step).into_iter().map(|text| (step.ended, text)));
        for line in &step.after.history {
            let text = format!(
                "  revision {} by {}: {}",
                line.revision, line.by, line.cause
            );
            revisions.insert((line.at, text));
        }
    }
    lines.extend(revisions);
    lines.extend(
        transcript
            .processes
            .iter()
            .map(|process| (process.began, life(process))),
    );

    for (position, write) in transcript.writes.iter().enumerate() {
        if write.found.last_row != position.checked_sub(1) {
            let age = write.found.last_row.map_or("empty".to_owned(), |row| {
                format!("as of {:.1?}", transcript.writes[row].at)
            });
            lines.push((write.at, format!("  data: {age}")));
        }
    }

    lines.sort_by_key(|(at, _)| *at);
    for (at, text) in lines {
        writeln!(f, "{:7.1} {text}", at.as_secs_f64())?;
    }
    transcript
        .crash
        .iter()
        .try_for_each(|crash| writeln!(f, "{crash}"))
}

fn results(step: &StepRecord) -> Vec<String> {
    let survey = &step.after;
    let mut lines = Vec::new();

    if step.typed.action.call().is_some() {
        lines.push(format!(
            "  ${}: {:?} {}",
            step.number, step.exit, step.output.error
        ));
    } else if step.typed.action == UserAction::Settle {
        lines.push(format!(
            "  status: {} {}",
            survey.headline,
            survey.status_details.join("; ")
        ));
        lines.extend(
            survey
                .findings
                .iter()
                .map(|finding| format!("  doctor: {finding}")),
        );
        lines.extend(
            survey
                .inbox
                .open
                .values()
                .map(|problem| format!("  notified: {problem}")),
        );
        if !survey.source.is_empty() {
            lines.push(format!("  source: {}", survey.source));
        }
    }
    lines
}

fn site(visit: &SiteVisit) -> String {
    let answers: BTreeSet<String> = visit
        .answers
        .iter()
        .map(|answer| match answer.error {
            Some(error) => format!("v{} {error:?}", answer.release),
            None => format!("v{}", answer.release),
        })
        .chain(visit.answers.is_empty().then(|| "no replica".to_owned()))
        .chain(visit.is_in_maintenance.then(|| "maintenance".to_owned()))
        .chain(visit.login.map(|step| format!("users=${step}")))
        .collect();
    format!("  site: {}", Vec::from_iter(answers).join(", "))
}

fn life(process: &ProcessRecord) -> String {
    let facts = [
        process.is_preview.then(|| "of the preview".to_owned()),
        process.release_number().map(|number| format!("v{number}")),
        Some(format!("on {}", process.host)),
        process.secret.map(|step| format!("key=${step}")),
        process.variable.map(|step| format!("MODE=${step}")),
        process.found.map(|data| format!("schema={}", data.schema)),
        (process.ended < Duration::MAX).then(|| format!("until {:.1?}", process.ended)),
        process.exit.map(|exit| format!("{exit:?}")),
    ];
    format!(
        "    {} {}",
        process.role,
        Vec::from_iter(facts.into_iter().flatten()).join(" ")
    )
}
