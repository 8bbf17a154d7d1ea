//! Finds the fields that decoding has dropped, as it does with those of a newer version.

use serde::Serialize;
use serde_json::Value;

/// Returns the path of a field of `sent` that `decoded` lacks, or has with another value.
pub fn dropped_field(decoded: &impl Serialize, sent: &Value) -> Option<String> {
    difference(&serde_json::to_value(decoded).unwrap_or_default(), sent)
}

fn difference(read: &Value, sent: &Value) -> Option<String> {
    match (read, sent) {
        (Value::Object(_) | Value::Null, Value::Object(fields)) => {
            fields.iter().find_map(|(key, sent)| {
                difference(&read[key], sent).map(|path| format!("/{key}{path}"))
            })
        }
        // A set may have another order.
        (Value::Array(read), Value::Array(sent)) if read.len() == sent.len() => {
            sent.iter().enumerate().find_map(|(index, sent)| {
                let path = difference(&read[index], sent).filter(|_| !read.contains(sent))?;
                Some(format!("/{index}{path}"))
            })
        }
        // A default value may be omitted.
        (Value::Null, Value::Bool(false)) => None,
        (Value::Null, Value::Array(items)) if items.is_empty() => None,
        _ => (read != sent).then(String::new),
    }
}
