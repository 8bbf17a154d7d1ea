//! Keeps the generated parts of `docs/` in sync with the code.

use std::fs;
use std::path::Path;

/// Asserts that a page ends with the generated text `generated`; the part before it is
/// hand-written. With `JACO_WRITE_DOCS=1`, updates the page first.
///
/// # Panics
///
/// Panics if the page is out of date.
pub fn assert_page_ends_with(page: &str, generated: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../docs")
        .join(page);
    let read = || fs::read_to_string(&path).unwrap_or_default();
    let heading = generated.lines().next().unwrap_or_default();
    let text = read();
    let begin = text.find(heading).unwrap_or(text.len());
    if std::env::var_os("JACO_WRITE_DOCS").is_some() {
        let written = fs::write(&path, text[..begin].to_owned() + generated);
        assert!(written.is_ok(), "{page}: {written:?}");
    }
    let text = read();
    assert!(
        text.ends_with(generated),
        "{page} is out of date: regenerate it with JACO_WRITE_DOCS=1"
    );
}
