//! Converts errors and JSON documents to and from gRPC.

use jaco_core::error::{Error, ErrorCode, RpcStatus};
use serde::Serialize;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Code, Response, Status};

use crate::transport::Reply;
use crate::transport::json::Json;

/// Metadata key of the write ID, which is 64 hex digits known only to its sender.
pub const WRITE_ID: &str = "jaco-write-id";

/// The metadata key of the JSON error object.
const ERROR_KEY: &str = "jaco-error-bin";

/// Converts an error to a gRPC status that carries the complete error in its metadata.
pub fn to_status(error: &Error) -> Status {
    let code = match error.code.rpc_status() {
        RpcStatus::InvalidArgument => Code::InvalidArgument,
        RpcStatus::FailedPrecondition => Code::FailedPrecondition,
        RpcStatus::AlreadyExists => Code::AlreadyExists,
        RpcStatus::NotFound => Code::NotFound,
        RpcStatus::Unavailable => Code::Unavailable,
        RpcStatus::Unauthenticated => Code::Unauthenticated,
        RpcStatus::PermissionDenied => Code::PermissionDenied,
        RpcStatus::DeadlineExceeded => Code::DeadlineExceeded,
        RpcStatus::ResourceExhausted => Code::ResourceExhausted,
        RpcStatus::Internal => Code::Internal,
    };

    let mut metadata = MetadataMap::new();
    if let Ok(json) = serde_json::to_vec(error) {
        metadata.insert_bin(ERROR_KEY, MetadataValue::from_bytes(&json));
    }
    Status::with_metadata(code, error.to_string(), metadata)
}

/// Extracts the error that a daemon attached to a status. Returns `None` for transport failures.
pub fn from_status(status: &Status) -> Option<Error> {
    let json = status.metadata().get_bin(ERROR_KEY)?.to_bytes().ok()?;
    serde_json::from_slice(&json).ok()
}

/// Serializes a response as JSON.
pub fn document<T: Serialize>(value: &T) -> Result<Json<T>, Status> {
    Json::new(value).map_err(|error| to_status(&Error::internal(error)))
}

/// The result of a call with a single JSON response.
pub type JsonReply<T> = Reply<Json<T>>;

/// Returns `value` as the response of a call.
pub fn answer<T: Serialize>(value: &T) -> JsonReply<T> {
    document(value).map(Response::new)
}

/// Returns the status for a request with an invalid field.
pub fn invalid(field: &str, message: impl Into<String>) -> Status {
    to_status(&Error::new(ErrorCode::ValidationFailed, message).with("field", field))
}

/// Returns the innermost cause. The outer errors report only that the transport failed.
pub fn root_cause(status: &Status) -> String {
    let mut reason = status.message().to_owned();
    let mut source = std::error::Error::source(status);
    while let Some(inner) = source {
        reason = inner.to_string();
        source = inner.source();
    }
    reason
}
