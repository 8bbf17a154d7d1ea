//! Translates `POST /v1/Deploy.Status` into a gRPC call, which passes the same gate as any other.

use std::sync::LazyLock;

use bytes::{BufMut, Bytes};
use http::header::{ALLOW, CACHE_CONTROL, CONTENT_LENGTH, CONTENT_TYPE, WWW_AUTHENTICATE};
use http::{HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use jaco_client::transport::convert::{WRITE_ID, from_status};
use jaco_client::transport::json_calls::JsonCall;
use jaco_client::{calls, openapi};
use jaco_core::access::Caller;
use jaco_core::access::rpc::Rpc;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::hash::sha256_hex;
use prost::Message;
use tonic::Status;
use tonic::body::Body;

use crate::transport::gate::Gate;
use crate::transport::proto::v1::Document;

pub(super) const PREFIX: &str = "/v1/";

const MAX_REQUEST: usize = 3 << 20;
/// The length of the flag and the size that precede a gRPC message.
const FRAME_HEADER: usize = 5;

static OPENAPI: LazyLock<String> = LazyLock::new(|| openapi::document().to_string());

pub(super) async fn answer<F: Future<Output = Response<Body>>>(
    request: Request<Body>,
    gate: &impl Gate,
    send: impl FnOnce(Request<Body>) -> F,
) -> Response<Body> {
    let name = request.uri().path().trim_start_matches(PREFIX);
    if name == "openapi.json" {
        return respond(StatusCode::OK, OPENAPI.as_bytes());
    }

    let Some((rpc, call)) = calls::json_calls().find(|(rpc, _)| rpc.path.replace('/', ".") == name)
    else {
        return malformed(StatusCode::NOT_FOUND, "no such call; see /v1/openapi.json");
    };
    if request.method() != Method::POST {
        let mut response = malformed(StatusCode::METHOD_NOT_ALLOWED, "every call is a POST");
        response
            .headers_mut()
            .insert(ALLOW, HeaderValue::from_static("POST"));
        return response;
    }

    // The body of an unauthenticated client is never read.
    let (mut head, body) = match gate.admit(as_grpc(request, rpc)).await {
        Ok(request) => request.into_parts(),
        Err(status) => return failure(&error_of(&status)),
    };
    let json = match Limited::new(body, MAX_REQUEST).collect().await {
        Ok(json) => json.to_bytes(),
        Err(error) if error.is::<LengthLimitError>() => {
            let reason = format!("the body must have at most {MAX_REQUEST} bytes");
            return malformed(StatusCode::BAD_REQUEST, &reason);
        }
        Err(error) => return malformed(StatusCode::BAD_REQUEST, &error.to_string()),
    };
    let frame = match encode(call, &json) {
        Ok(frame) => frame,
        Err(error) => return malformed(StatusCode::BAD_REQUEST, &error.to_string()),
    };

    // Any text is an ID. A constant one must not answer a request with the result of another.
    if let Some(id) = head.headers.get(WRITE_ID)
        && let Some(caller) = head.extensions.get_mut::<Caller>()
    {
        let write = [rpc.path.as_bytes(), &json, id.as_bytes()].concat();
        caller.write_id = Some(sha256_hex(&write).into());
    }

    let call = Request::from_parts(head, Body::new(Full::new(frame)));
    match decode(send(call).await).await {
        Ok(json) => respond(StatusCode::OK, json),
        Err(error) => failure(&error),
    }
}

fn as_grpc(mut request: Request<Body>, rpc: &Rpc) -> Request<Body> {
    let path = format!("/jaco.v1.{}", rpc.path);
    *request.uri_mut() = path.parse().expect("the name of a call is a valid path");

    let headers = request.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    headers.remove(CONTENT_LENGTH);
    request
}

fn encode(call: &JsonCall, json: &[u8]) -> Result<Bytes, tower::BoxError> {
    let message = call.encode(json)?;

    let mut frame = vec![0];
    frame.put_u32(message.len().try_into()?);
    frame.extend(message);
    Ok(frame.into())
}

async fn decode(response: Response<Body>) -> Result<String, Error> {
    // A call that fails has its status in the headers, and no body.
    if let Some(status) = Status::from_header_map(response.headers()) {
        return Err(error_of(&status));
    }

    let frame = response
        .into_body()
        .collect()
        .await
        .map_err(Error::internal)?
        .to_bytes();
    let message = frame
        .get(FRAME_HEADER..)
        .ok_or_else(|| Error::internal("empty response"))?;
    Ok(Document::decode(message).map_err(Error::internal)?.json)
}

pub(super) fn error_of(status: &Status) -> Error {
    from_status(status).unwrap_or_else(|| Error::internal(status.message()))
}

fn malformed(status: StatusCode, reason: &str) -> Response<Body> {
    let mut response = failure(&Error::new(
        ErrorCode::ValidationFailed,
        format!("{reason:.300}"),
    ));
    *response.status_mut() = status;
    response
}

pub(super) fn failure(error: &Error) -> Response<Body> {
    let status = StatusCode::from_u16(openapi::http_status(error.code));
    let status = status.expect("each error has a valid status");

    let mut response = respond(status, serde_json::json!(error).to_string());
    if status == StatusCode::UNAUTHORIZED {
        response
            .headers_mut()
            .insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    response
}

pub(super) fn respond(status: StatusCode, json: impl Into<Bytes>) -> Response<Body> {
    let mut response = Response::new(Body::new(Full::new(json.into())));
    *response.status_mut() = status;

    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// Returns the value of a header, which is empty if the request has none.
pub(super) fn header<'a>(request: &'a Request<Body>, name: &str) -> &'a str {
    let value = request.headers().get(name);

    value
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default()
}
