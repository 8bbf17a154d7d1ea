//! Errors about the files show no password, whether it is literal or comes from a variable.

use jaco_core::manifest::redacted_line;

use crate::support::{JACO, Project, service};

const SECRET: &str = "Sup3rS3cret";

/// Returns the message of each error, and the line that it quotes.
fn errors(keys: &str) -> String {
    let project = Project::default().file(".env", &format!("PW={SECRET}"));
    let compose = service(&keys.replace("SECRET", SECRET));
    let violations = project.resolve(JACO, &compose).report.violations;
    assert!(!violations.is_empty(), "{keys}");

    let described = violations.iter().map(|violation| {
        let marked = violation.span.unwrap().start as usize;
        let start = compose[..marked].rfind('\n').map_or(0, |at| at + 1);
        let line = redacted_line(&compose, start, marked);
        format!("{}\n{line}\n", violation.message)
    });
    described.collect()
}

#[test]
fn error_shows_the_key_and_not_its_free_text() {
    for (keys, shown) in [
        ("command: run --pw SECRET && b", "command: *** ****"),
        ("environment: {A: SECRET, B: [1]}", "environment: ***"),
        ("environment:\n- A=x${SECRET", "- A=*$*"),
        ("environment:\n  # old\n  A: @SECRET", "A: @***"),
        ("environment:\n  A: *SECRET", "A: ***"),
        ("environment:\n  A: !SECRET", "A: "),
        ("environment:\n  - A: SECRET", "- A: ***"),
        ("labels:\n  a: SECRET\n  a: SECRET", "a: ***"),
        ("enviroment: [A=SECRET]", "enviroment: ***"),
        ("ports: ['${PW}']", r#"port "${PW}""#),
        ("volumes: ['./a:${PW}']", r#"target "${PW}""#),
        ("command: SECRET\nports: [wrong]", "ports: [wrong]"),
    ] {
        let errors = errors(keys);
        assert!(errors.contains(shown), "{errors}");
        assert!(!errors.contains(SECRET), "{errors}");
    }
}
