//! A row of the table of calls, as the HTTP API needs it.

use jaco_core::access::rpc::{RPCS, Rpc};
use prost::Message;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

type Describe = fn(&mut SchemaGenerator) -> Schema;

const NAMING_DEPLOYMENTS: &[&str] = &[
    "Deploy/AbortRollout",
    "Deploy/Delete",
    "Deploy/History",
    "Deploy/OutdatedImages",
    "Deploy/PromoteRollout",
    "Deploy/Rollout",
    "Deploy/RunningImages",
    "Preview/List",
    "Releases/Undelete",
    "Source/List",
    "Source/Pause",
    "Source/Remove",
    "Source/Resume",
    "Source/SyncNow",
];

/// A call with one request and one JSON response.
pub struct JsonCall {
    /// The client and its method, such as `DeployClient` and `run_now`.
    name: [&'static str; 2],
    /// The source text of the row's attributes, which begin with its doc comment.
    attributes: &'static str,
    encode: fn(Value) -> serde_json::Result<Vec<u8>>,
    pub(crate) request: Describe,
    pub(crate) response: Describe,
}

impl JsonCall {
    pub(crate) const fn new<R: Message + DeserializeOwned + JsonSchema>(
        name: [&'static str; 2],
        attributes: &'static str,
        response: Describe,
    ) -> Self {
        Self {
            name,
            attributes,
            encode: |json| Ok(serde_json::from_value::<R>(json)?.encode_to_vec()),
            request: R::json_schema,
            response,
        }
    }

    /// Converts a request from JSON to protobuf. An empty one has the defaults of all fields.
    ///
    /// # Errors
    ///
    /// Fails for an unknown or missing field, or a wrong type.
    pub fn encode(&self, json: &[u8]) -> serde_json::Result<Vec<u8>> {
        let mut fields: Map<String, Value> = match json.trim_ascii() {
            [] => Map::new(),
            object => serde_json::from_slice(object)?,
        };
        if let Some(missing) = self.required().filter(|field| !fields.contains_key(*field)) {
            return Err(serde::de::Error::missing_field(missing));
        }

        if self.names_deployment()
            && let Some(name) = fields.remove("deployment")
            && fields.insert("name".to_owned(), name).is_some()
        {
            return Err(serde::de::Error::duplicate_field("name"));
        }

        fields.values_mut().for_each(convert_whole_numbers);
        (self.encode)(Value::Object(fields))
    }

    /// Returns the field that must be present, because its default would do harm.
    pub(crate) fn required(&self) -> Option<&'static str> {
        match self.rpc()?.path {
            "Deploy/Scale" => Some("replicas"),
            "Deploy/Maintenance" => Some("on"),
            "File/Set" => Some("data"),
            _ => None,
        }
    }

    /// Returns true if the field `name` is a deployment, and may be called so as in other calls.
    pub(crate) fn names_deployment(&self) -> bool {
        self.rpc()
            .is_some_and(|rpc| NAMING_DEPLOYMENTS.contains(&rpc.path))
    }

    pub(crate) fn rpc(&self) -> Option<&'static Rpc> {
        RPCS.iter().find(|rpc| self.is_for(rpc))
    }

    pub(crate) fn is_for(&self, rpc: &Rpc) -> bool {
        let [client, method] = self.name;

        rpc.path.split_once('/').is_some_and(|(service, name)| {
            client.strip_suffix("Client") == Some(service)
                && name.eq_ignore_ascii_case(&method.replace('_', ""))
        })
    }

    pub(crate) fn summary(&self) -> &'static str {
        self.attributes.split('"').nth(1).unwrap_or_default().trim()
    }
}

/// Turns 7.0 into 7 at any depth. JSON Schema counts both as integers, and serde does not.
fn convert_whole_numbers(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(convert_whole_numbers),
        Value::Object(fields) => fields.values_mut().for_each(convert_whole_numbers),
        Value::Number(number) if number.is_f64() => {
            let text = number.as_f64().unwrap_or_default().to_string();
            if let Ok(integer) = text.parse::<u64>() {
                *number = integer.into();
            }
        }
        _ => {}
    }
}

/// Reads a `bytes` field from a JSON string.
pub(crate) fn text_as_bytes<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<u8>, D::Error> {
    String::deserialize(deserializer).map(String::into_bytes)
}
