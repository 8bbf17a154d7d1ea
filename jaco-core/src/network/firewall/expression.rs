//! Builders for rule and set expressions, in the JSON form that `nft -j list` prints.

use std::net::IpAddr;

use serde_json::{Map, Value, json};

/// The family and name of JACO's table.
pub const TABLE: (&str, &str) = ("inet", "jaco");

/// Builds a match value from sorted elements. `nft` lists a single-element set as a bare element.
pub(super) fn one_or_set(elements: &[impl serde::Serialize]) -> Value {
    match elements {
        [one] => json!(one),
        _ => json!({"set": elements}),
    }
}

pub(super) fn object(key: &str, value: &str) -> Map<String, Value> {
    let mut object = Map::new();
    object.insert("family".to_owned(), json!(TABLE.0));
    object.insert("table".to_owned(), json!(TABLE.1));
    object.insert(key.to_owned(), json!(value));
    object
}

pub(super) fn sorted(mut elements: Vec<Value>) -> Value {
    elements.sort_by_key(Value::to_string);
    Value::Array(elements)
}

pub(super) fn prefix(base: impl Into<IpAddr>, length: u8) -> Value {
    let base = base.into();
    // `nft` lists a single-address network as a bare address.
    if length == if base.is_ipv4() { 32 } else { 128 } {
        return json!(base.to_string());
    }
    json!({"prefix": {"addr": base.to_string(), "len": length}})
}

pub(super) fn payload(protocol: &str, field: &str) -> Value {
    json!({"payload": {"protocol": protocol, "field": field}})
}

pub(super) fn equal(op: &str, left: &Value, right: &Value) -> Value {
    json!({"match": {"op": op, "left": left, "right": right}})
}

pub(super) fn interface(which: &str, op: &str, name: &str) -> Value {
    equal(op, &json!({"meta": {"key": which}}), &json!(name))
}

pub(super) fn ipv6() -> Value {
    equal("==", &json!({"meta": {"key": "nfproto"}}), &json!("ipv6"))
}

pub(super) fn from(set: &str) -> Value {
    equal("==", &payload("ip", "saddr"), &json!(format!("@{set}")))
}

pub(super) fn to(set: &str) -> Value {
    equal("==", &payload("ip", "daddr"), &json!(format!("@{set}")))
}

pub(super) fn answers() -> Value {
    equal(
        "in",
        &json!({"ct": {"key": "state"}}),
        &json!(["established", "related"]),
    )
}

pub(super) fn has_dnat() -> Value {
    equal("in", &json!({"ct": {"key": "status"}}), &json!("dnat"))
}
