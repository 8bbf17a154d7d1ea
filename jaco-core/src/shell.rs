//! Quotes words for a POSIX shell.

/// Returns `word` in a form that a shell reads as one literal word. Plain words stay unquoted.
pub fn quote(word: &str) -> String {
    shlex::Quoter::new()
        .allow_nul(true)
        .quote(word)
        .expect("NUL is the only character that can be rejected")
        .into_owned()
}
