//! Formats a plan as a comment for a pull request.

use jaco_core::notice::Notice;

/// Maximum size of a code block, in bytes. A comment on GitHub holds 65,536 characters.
const MAX_BLOCK_BYTES: usize = 30_000;

/// Returns the comment. Text from the manifests stays in code blocks, where it cannot add links or
/// mentions.
pub(super) fn render(subject: &str, plan: &str, notices: &[Notice]) -> String {
    // A diff is coloured by the first character of each line.
    let lines = plan.lines().map(str::trim_start);
    let mut text = format!("### Plan for `{subject}`\n\n{}", code_block("diff", lines));

    if !notices.is_empty() {
        text.push_str("\n#### Notices\n\n");
        let lines = Vec::from_iter(notices.iter().map(Notice::to_string));
        text.push_str(&code_block("text", lines.iter().map(String::as_str)));
    }
    text
}

fn code_block<'a>(language: &str, mut lines: impl Iterator<Item = &'a str>) -> String {
    let mut body = String::new();

    while let Some(line) = lines.next() {
        if body.len() + line.len() > MAX_BLOCK_BYTES {
            body.push_str(&format!("… and {} more lines\n", 1 + lines.count()));
            break;
        }

        // Only a line that starts with a backtick can end the block.
        let single_line = line.replace(char::is_control, " ");
        body.extend([single_line.trim_start_matches([' ', '`']), "\n"]);
    }

    format!("```{language}\n{body}```\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notice_cannot_leave_its_code_block() {
        let text = render(
            "shop",
            "+ web",
            &[Notice::Rendered("```\n```\n@all".to_owned())],
        );

        assert_eq!(text.lines().filter(|line| line.starts_with('`')).count(), 4);
    }

    #[test]
    fn long_plan_fits_in_a_comment() {
        let text = render("shop", &"+ replica\n".repeat(20_000), &[]);

        assert!(text.ends_with("… and 17000 more lines\n```\n"));
    }
}
