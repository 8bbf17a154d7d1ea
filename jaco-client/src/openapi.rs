//! The OpenAPI document of the HTTP API. It is generated from the table of calls, and its schemas
//! from the types that the daemon decodes and serializes.

use jaco_core::access::rpc::{Need, Rpc};
use jaco_core::error::{Error, ErrorCode, RpcStatus};
use schemars::generate::SchemaSettings;
use schemars::{Schema, SchemaGenerator};
use serde_json::{Map, Value, json};

use crate::calls;
use crate::transport::json_calls::JsonCall;

const FAILURES: [(u16, &str); 10] = [
    (400, "The body does not match the schema."),
    (401, "The token is missing, unknown, revoked or expired."),
    (403, "The token lacks a right, or is an admin's."),
    (404, "The request names something that does not exist."),
    (409, "The state of the cluster does not allow this now."),
    (422, "A value is invalid, or an image cannot be pulled."),
    (429, "A limit has been reached."),
    (500, "The daemon or an engine has failed."),
    (503, "The cluster has no leader, or the outcome is unknown."),
    (504, "The call has timed out."),
];

/// Returns the HTTP status of an error.
pub fn http_status(code: ErrorCode) -> u16 {
    // Its gRPC status is `Internal`, but the daemon has not failed.
    if code == ErrorCode::ImagePullFailed {
        return 422;
    }

    match code.rpc_status() {
        RpcStatus::Unauthenticated => 401,
        RpcStatus::PermissionDenied => 403,
        RpcStatus::NotFound => 404,
        RpcStatus::FailedPrecondition | RpcStatus::AlreadyExists => 409,
        RpcStatus::InvalidArgument => 422,
        RpcStatus::ResourceExhausted => 429,
        RpcStatus::Internal => 500,
        RpcStatus::Unavailable => 503,
        RpcStatus::DeadlineExceeded => 504,
    }
}

/// Returns the document, in OpenAPI 3.1.
pub fn document() -> Value {
    let mut responses = SchemaSettings::draft2020_12()
        .for_serialize()
        .with(|settings| settings.definitions_path = "/components/schemas".into())
        .into_generator();

    let mut paths = Map::new();
    for (rpc, call) in calls::json_calls() {
        let path = format!("/v1/{}", rpc.path.replace('/', "."));
        paths.insert(path, json!({"post": operation(rpc, call, &mut responses)}));
    }

    json!({
        "openapi": "3.1.0",
        "info": {"title": "JACO", "version": env!("CARGO_PKG_VERSION")},
        "security": [{"token": []}],
        "paths": paths,
        "components": {
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
            "schemas": responses.take_definitions(true),
        },
    })
}

fn operation(rpc: &Rpc, call: &JsonCall, types: &mut SchemaGenerator) -> Value {
    let body = |description: &str, schema: Schema| {
        let content = json!({"application/json": {"schema": schema}});
        json!({"description": description, "content": content})
    };
    let role = match rpc.need {
        Need::Role(role) => Some(role),
        _ => None,
    };

    let mut responses = Map::new();
    responses.insert("200".to_owned(), body("Success.", (call.response)(types)));
    for (status, description) in FAILURES {
        responses.insert(
            status.to_string(),
            body(description, types.subschema_for::<Error>()),
        );
    }

    let mut request = body("An omitted field is empty, zero or false.", request(call));
    request["required"] = call.required().is_some().into();

    json!({
        "operationId": rpc.path.replace('/', ""),
        "tags": [rpc.path.split('/').next()],
        "summary": call.summary(),
        "x-role": role,
        "requestBody": request,
        "responses": responses,
    })
}

fn request(call: &JsonCall) -> Schema {
    let settings =
        SchemaSettings::draft2020_12().with(|settings| settings.inline_subschemas = true);
    let mut schema = (call.request)(&mut settings.into_generator());
    if let Some(field) = call.required() {
        schema.insert("required".to_owned(), json!([field]));
    }

    if call.names_deployment()
        && let Some(fields) = schema.get_mut("properties")
    {
        fields["deployment"] = json!({"type": "string", "description": "An alias of `name`."});
        schema.insert(
            "not".to_owned(),
            json!({"required": ["name", "deployment"]}),
        );
    }

    // Validators do not know the range that these formats imply.
    let fields = schema.get_mut("properties").and_then(Value::as_object_mut);
    for field in fields.into_iter().flat_map(Map::values_mut) {
        match field["format"].as_str() {
            Some("uint32") => field["maximum"] = u32::MAX.into(),
            Some("uint64") => field["maximum"] = u64::MAX.into(),
            _ if field["type"] == "string" => field["default"] = "".into(),
            _ => {}
        }
    }
    schema
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn image_that_cannot_be_pulled_is_no_server_error() {
        assert_eq!(http_status(ErrorCode::ImagePullFailed), 422);
        assert_eq!(http_status(ErrorCode::DockerError), 500);
    }
}
