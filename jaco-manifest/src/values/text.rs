//! Characters with which untrusted text can change how the text around it is shown.

/// Returns true for a control character, or one that changes the direction of the following text.
pub fn is_display_control(letter: char) -> bool {
    letter.is_control() || matches!(letter, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Removes the characters of [`is_display_control`], except newline and tab.
pub fn without_controls(text: &str) -> String {
    text.replace(
        |letter| is_display_control(letter) && !matches!(letter, '\n' | '\t'),
        "",
    )
}
