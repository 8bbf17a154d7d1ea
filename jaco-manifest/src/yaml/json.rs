//! Writes a tree as JSON, which is also equivalent YAML.

use serde_json::Value as Json;

use super::scalar::is_json_number;
use super::{Scalar, Value, YamlNode};
use crate::bounds::MAX_EXPANDED;

/// Appends the node to `out`. Scalars that are not text keep their exact spelling.
pub(crate) fn write_json(node: &YamlNode, out: &mut String) {
    match &node.value {
        // Escapes can multiply the size. The caller rejects oversized output, so stop early.
        _ if out.len() > MAX_EXPANDED => {}
        Value::Scalar(scalar) => write_scalar(scalar, out),
        Value::Unknown => out.push_str("null"),
        Value::Sequence(items) => write_all(items, '[', ']', out, write_json),
        Value::Mapping(mapping) => write_all(&mapping.entries, '{', '}', out, |entry, out| {
            write_text(&entry.key, out);
            out.push(':');
            write_json(&entry.value, out);
        }),
    }
}

/// Converts a node to a JSON value. A number that JSON would reformat becomes a string, which every
/// decoder accepts as well.
pub(crate) fn to_value(node: &YamlNode) -> Json {
    match &node.value {
        Value::Scalar(scalar) => scalar_value(scalar),
        Value::Unknown => Json::Null,
        Value::Sequence(items) => items.iter().map(to_value).collect(),
        Value::Mapping(mapping) => {
            let entries = mapping.entries.iter();
            entries
                .map(|entry| (entry.key.clone(), to_value(&entry.value)))
                .collect()
        }
    }
}

fn scalar_value(scalar: &Scalar) -> Json {
    let number = || scalar.text.parse::<i64>().ok();
    match &*scalar.text {
        _ if scalar.is_null() => Json::Null,
        "true" if !scalar.quoted => true.into(),
        "false" if !scalar.quoted => false.into(),
        text => match number().filter(|number| number.to_string() == text) {
            Some(number) if !scalar.quoted => number.into(),
            _ => text.into(),
        },
    }
}

fn write_all<T>(
    items: &[T],
    open: char,
    close: char,
    out: &mut String,
    write: impl Fn(&T, &mut String),
) {
    out.push(open);
    for (index, item) in items.iter().enumerate() {
        if index > 0 {
            out.push(',');
        }
        write(item, out);
    }
    out.push(close);
}

fn write_scalar(scalar: &Scalar, out: &mut String) {
    let bare = || matches!(&*scalar.text, "true" | "false") || is_json_number(&scalar.text);
    if scalar.is_null() {
        out.push_str("null");
    } else if !scalar.quoted && bare() {
        out.push_str(&scalar.text);
    } else {
        write_text(&scalar.text, out);
    }
}

/// Writes a JSON string, also escaping characters that YAML does not allow literally.
fn write_text(text: &str, out: &mut String) {
    out.push('"');
    for character in text.chars() {
        match character {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\t' => out.push_str("\\t"),
            '\r' => out.push_str("\\r"),
            ' '..='~' => out.push(character),
            _ if character.is_alphanumeric() => out.push(character),
            _ => {
                let mut units = [0; 2];
                for unit in character.encode_utf16(&mut units) {
                    out.push_str(&format!("\\u{unit:04x}"));
                }
            }
        }
    }
    out.push('"');
}
