//! Examples of the env file grammar.

use super::*;

fn check(text: &str, expect: &[(&str, &str)]) {
    let outer = Variables::from([("OUTER".to_owned(), "o".to_owned())]);
    let got = parse(text, &outer).unwrap_or_else(|error| panic!("{text:?}: {error}"));
    let got: Vec<_> = got.iter().map(|(k, v)| (k.as_str(), v.as_str())).collect();
    assert_eq!(got, expect, "{text:?}");
}

fn check_error(text: &str, expect: &str) {
    let got = parse(text, &Variables::new()).unwrap_err().to_string();
    assert_eq!(got, expect, "{text:?}");
}

#[test]
fn parses_plain_lines_comments_and_export() {
    check("A=1\nB = two words \n", &[("A", "1"), ("B", "two words")]);
    check(
        "# note\n\n  export A=1\nexport\tB=2",
        &[("A", "1"), ("B", "2")],
    );
    check(
        "A=1 # note\nB=1#kept\nC=#kept",
        &[("A", "1"), ("B", "1#kept"), ("C", "#kept")],
    );
    check("A: yaml\r\nB=crlf\r\n", &[("A", "yaml"), ("B", "crlf")]);
    check("# a\rA=1\rB='2'\r", &[("A", "1"), ("B", "2")]);
    check("export=1", &[("export", "1")]);
}

#[test]
fn bare_name_is_inherited_or_unset() {
    check(
        "A\nB=\nC= # note\nD # note\nOUTER",
        &[("B", ""), ("C", ""), ("OUTER", "o")],
    );
}

#[test]
fn single_quotes_are_literal() {
    check("A='$X ${Y} \\n # no'", &[("A", "$X ${Y} \\n # no")]);
    check("A='Let\\'s go' # note", &[("A", "Let's go")]);
    check("A='one\ntwo'\nB=3", &[("A", "one\ntwo"), ("B", "3")]);
}

#[test]
fn double_quotes_have_escapes_and_references() {
    check(r#"A="a\tb\n\\\"q\"""#, &[("A", "a\tb\n\\\"q\"")]);
    check(
        "X=1\nA=\"<$X ${X}>\n# in\"",
        &[("X", "1"), ("A", "<1 1>\n# in")],
    );
    check(r#"A="\$X""#, &[("A", "$X")]);
    check(r#"A="{\"k\": \"v\"}""#, &[("A", r#"{"k": "v"}"#)]);
}

#[test]
fn references_resolve_to_earlier_and_outer_values() {
    check(
        "A=1\nB=${A}${OUTER}\nC=${D:-d}",
        &[("A", "1"), ("B", "1o"), ("C", "d")],
    );
    check("A=1\nA=${A}2", &[("A", "12")]);
    check("A=a$$b", &[("A", "a$b")]);
}

#[test]
fn regression_dollar_without_variable_is_literal() {
    check(
        "A=pass__$85858\nB=abc$",
        &[("A", "pass__$85858"), ("B", "abc$")],
    );
    check(r#"A="$2y$05\$Q""#, &[("A", "$2y$05$Q")]);
    check(
        r#"A="$\$OUTER \$$OUTER $$\$OUTER""#,
        &[("A", "$$OUTER $o $$OUTER")],
    );
}

#[test]
fn dotenv_errors_have_lines_and_no_values() {
    check_error("A=1\n=2", "line 2: a line starts without a variable name");
    check_error(
        "A B=2",
        "line 1: unexpected character ' ' in a variable name",
    );
    check_error(
        "A=1\nB=\"x\n\n",
        "line 2: unterminated quoted value, opened by \"",
    );
    check_error("A='x'y", "line 1: unexpected text after the closing quote");
    check_error(
        "A=${X:?need X}",
        "line 1: required variable X is missing a value: need X",
    );
    check_error(
        "\nA=hunter2${",
        "line 2: invalid template in the value; write $$ for a literal $",
    );
}

#[test]
fn raw_format_keeps_values_verbatim() {
    let got = parse_raw("A='q' # x\n# note\nB=$A\n").unwrap();
    assert_eq!(got["A"], "'q' # x");
    assert_eq!(got["B"], "$A");
}
