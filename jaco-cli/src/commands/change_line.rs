//! The line that every command prints for a change.

use jaco_core::deployments::view::changes::{Change, ChangeAction};

/// Formats a change as one line.
pub(super) fn describe(change: &Change) -> String {
    let sign = match change.action {
        ChangeAction::Added => '+',
        ChangeAction::Changed => '~',
        ChangeAction::Removed => '-',
    };

    let key = |key: &String| match change.replicas {
        Some([old, new]) if key == "replicas" => format!("replicas {old} -> {new}"),
        _ => key.clone(),
    };
    let keys: Vec<String> = change.keys.iter().map(key).collect();
    let keys = if keys.is_empty() {
        String::new()
    } else {
        format!(" ({})", keys.join(", "))
    };

    format!("{sign} {} {}{keys}", change.kind, change.name)
}
