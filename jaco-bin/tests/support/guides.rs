//! Reads the guides, so that tests can run their commands.

use std::path::Path;

/// Returns the text of a guide.
pub fn text(guide: &str) -> String {
    let guides = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/guides");
    std::fs::read_to_string(guides.join(guide)).unwrap()
}

/// Returns a guide's code blocks in one language.
pub fn blocks(guide: &str, language: &str) -> Vec<String> {
    let text = text(guide);
    let blocks = text.split("```").skip(1).step_by(2);
    let blocks = blocks.filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n'));
    blocks.map(str::to_owned).collect()
}
