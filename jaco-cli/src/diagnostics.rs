//! Renders manifest errors with annotated source lines.

use std::ops::Range;

use annotate_snippets::{AnnotationKind, Group, Level, Renderer, Snippet};
use jaco_client::project::Manifests;
use jaco_core::error::{ErrorCode, Report, Span, Violation};
use jaco_core::manifest::redacted_line;

use crate::context::Context;
use crate::exit::Failure;

/// Maximum length of a quoted source line, in bytes. For longer lines, only the position is shown.
const MAX_LINE: usize = 2_000;

/// Renders all violations for display.
pub(crate) fn render(report: &Report, manifests: &Manifests, color: bool) -> String {
    let renderer = if color {
        Renderer::styled()
    } else {
        Renderer::plain()
    };

    let mut text = String::new();
    for violation in &report.violations {
        text.push_str(&render_violation(violation, manifests, &renderer));
        text.push_str("\n\n");
    }

    let count = report.violations.len();
    let noun = if count == 1 { "error" } else { "errors" };
    text.push_str(&format!("{count} {noun}"));
    text
}

/// Prints the violations and returns the matching failure.
pub(crate) fn refused(context: &Context, manifests: &Manifests, report: Report) -> Failure {
    let color = context.printer.color();
    eprintln!("{}", render(&report, manifests, color));
    match report.to_error() {
        Some(error) if !context.printer.is_table() => Failure::Error(error),
        _ => Failure::Manifests(report),
    }
}

fn render_violation(violation: &Violation, manifests: &Manifests, renderer: &Renderer) -> String {
    let title = format!("{}: {}", violation.code, violation.message);
    let group = Level::ERROR.primary_title(&title);
    // Omit the hint for `validation_failed`, which only refers back to the message.
    let hint = (violation.code != ErrorCode::ValidationFailed).then(|| violation.code.hint());
    let help = hint.map(|hint| Level::HELP.message(hint));

    let source = manifests.text(&violation.file);
    let line = violation.span.zip(source.as_deref());
    let Some((number, line, marked)) = line.and_then(|(span, source)| marked_line(span, source))
    else {
        let file = &violation.file;
        let at = match (violation.span, &*violation.path) {
            (Some(span), _) => format!("in {file}:{}:{}", span.line, span.column),
            (None, "") => format!("in {file}"),
            (None, path) => format!("in {file} at {path}"),
        };
        let group = group.element(Level::NOTE.message(at)).elements(help);
        return renderer.render(&[group]);
    };

    let snippet = Snippet::source(line)
        .line_start(number)
        .path(&violation.file)
        .annotation(AnnotationKind::Primary.span(marked));
    let group: Group<'_> = group.element(snippet).elements(help);
    renderer.render(&[group])
}

/// Returns the number and redacted text of the first line of a span, and the span within it.
fn marked_line(span: Span, source: &str) -> Option<(usize, String, Range<usize>)> {
    let index = |number: u32| usize::try_from(number).ok();
    let before = source.get(..index(span.start)?)?;
    let first = before.rfind('\n').map_or(0, |newline| newline + 1);
    let length = source[first..].lines().next()?.len();
    if !(1..=MAX_LINE).contains(&length) {
        return None;
    }

    let line = redacted_line(source, first, before.len());
    let within = |offset: usize| line.floor_char_boundary(offset.saturating_sub(first));
    let marked = within(before.len())..within(index(span.end)?);
    Some((index(span.line)?, line, marked))
}
