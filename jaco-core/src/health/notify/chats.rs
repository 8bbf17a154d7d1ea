//! The request body and the size limit of each chat service.
//!
//! A service rejects a message above its limit, and that would repeat with every retry.

use serde_json::json;

/// The end of a message that was cut.
const CUT: &str = "… (see `jaco doctor`)";

/// The format of one service.
pub(super) struct ChatFormat {
    /// Maximum size of the text. No character takes less than a byte, so this also bounds those.
    max_bytes: usize,
    /// Keeps text from a commit or a container from becoming a mention or a disguised link.
    escape: fn(&str) -> String,
    wrap: fn(String) -> String,
}

/// Mattermost has the lowest limit of the services with this format.
pub(super) const SLACK: ChatFormat = ChatFormat {
    max_bytes: 16_000,
    escape: without_markup,
    wrap: |text| json!({"text": text}).to_string(),
};

pub(super) const DISCORD: ChatFormat = ChatFormat {
    max_bytes: 2_000,
    escape: without_links,
    wrap: |text| json!({"content": text, "allowed_mentions": {"parse": []}}).to_string(),
};

/// Without `parse_mode`, Telegram reads no markup.
pub(super) const TELEGRAM: ChatFormat = ChatFormat {
    max_bytes: 4_096,
    escape: str::to_owned,
    wrap: |text| json!({"text": text, "link_preview_options": {"is_disabled": true}}).to_string(),
};

/// A card has at most 28 KB in all. Unlike a `TextBlock`, a `TextRun` has no Markdown.
pub(super) const TEAMS: ChatFormat = ChatFormat {
    max_bytes: 8_000,
    escape: str::to_owned,
    wrap: |text| {
        let blocks = text.lines().map(
            |line| json!({"type": "RichTextBlock", "inlines": [{"type": "TextRun", "text": line}]}),
        );
        let card =
            json!({"type": "AdaptiveCard", "version": "1.2", "body": Vec::from_iter(blocks)});
        let kind = "application/vnd.microsoft.card.adaptive";

        json!({"type": "message", "attachments": [{"contentType": kind, "content": card}]})
            .to_string()
    },
};

/// A topic takes the body as the message, whatever its type. A longer one becomes an attachment.
pub(super) const NTFY: ChatFormat = ChatFormat {
    max_bytes: 4_000,
    escape: str::to_owned,
    wrap: |text| text,
};

impl ChatFormat {
    pub(super) fn body(&self, text: &str) -> String {
        let mut text = (self.escape)(text);

        if text.len() > self.max_bytes {
            text.truncate(text.floor_char_boundary(self.max_bytes - CUT.len()));
            text.push_str(CUT);
        }
        (self.wrap)(text)
    }
}

fn without_links(text: &str) -> String {
    text.replace("](", "]\u{200b}(")
}

/// Slack needs its three control characters escaped. Mattermost and Rocket.Chat also read Markdown
/// and `@name`, and have no escape in common with Slack, so an invisible space breaks those up.
fn without_markup(text: &str) -> String {
    let mut escaped = String::new();
    let mut previous = ' ';

    for letter in without_links(text).chars() {
        match letter {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            // `root@host` is not a mention, and must stay usable in a command.
            '@' if !previous.is_ascii_alphanumeric() => escaped.push_str("@\u{200b}"),
            _ => escaped.push(letter),
        }
        previous = letter;
    }
    escaped
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn sent(format: &ChatFormat, text: &str) -> Value {
        serde_json::from_str(&format.body(text)).unwrap()
    }

    #[test]
    fn chat_message_has_no_mention_or_link() {
        let text = "@channel [a](https://b.test) <!here> root@host";

        let slack = SLACK.body(text);
        for markup in ["@channel", "](", "<!"] {
            assert!(!slack.contains(markup), "{slack}");
        }
        assert!(slack.contains("root@host"), "{slack}");

        let discord = sent(&DISCORD, text);
        assert_eq!(discord["allowed_mentions"]["parse"], json!([]));
        assert!(!discord["content"].as_str().unwrap().contains("]("));
    }

    #[test]
    fn long_message_is_cut_at_the_limit_of_its_service() {
        let text = "PROBLEM: größer\n".repeat(2_000);

        let discord = sent(&DISCORD, &text);
        let content = discord["content"].as_str().unwrap();
        assert!(content.len() <= 2_000 && content.ends_with(CUT));
        assert!(sent(&TELEGRAM, &text)["text"].as_str().unwrap().len() <= 4_096);
        assert!(NTFY.body(&text).len() <= 4_096);
        assert!(
            TEAMS
                .body(
                    &"PROBLEM: node-1: node is unreachable. What to do: start the host\n"
                        .repeat(999)
                )
                .len()
                <= 28_000
        );
    }
}
