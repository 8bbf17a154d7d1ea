//! The rights of every call on the exposed domain, as gRPC and as JSON.

use async_trait::async_trait;
use http::{Request, Response};
use jaco_adapters::api::exposed::{ExposedApi, ExposedPages};
use jaco_client::calls::json_calls;
use jaco_core::access::Role;
use jaco_core::access::rpc::{Need, RPCS};
use serde_json::{Value, json};
use tonic::body::Body;

use super::rights::daemon;

pub(super) struct EmptyPages;

#[async_trait]
impl ExposedPages for EmptyPages {
    async fn answer(&self, _: Request<Body>, _: &str) -> Response<Body> {
        Response::default()
    }
}

pub(super) fn request(path: &str, token: &str, body: &Value) -> Request<Body> {
    Request::post(path)
        .header("x-jaco-ingress", "secret")
        .header("x-forwarded-proto", "https")
        .header("authorization", format!("Bearer {token}"))
        .body(Body::new(body.to_string()))
        .unwrap()
}

pub(super) fn with_header(
    mut request: Request<Body>,
    name: &'static str,
    value: &str,
) -> Request<Body> {
    request.headers_mut().insert(name, value.parse().unwrap());
    request
}

async fn send(request: Request<Body>) -> Response<Body> {
    let api = ExposedApi::new(daemon(), Box::new(EmptyPages), "secret".to_owned());
    api.answer(request).await
}

#[tokio::test]
async fn no_call_serves_an_admin_or_a_join() {
    for rpc in RPCS {
        let call = request(&format!("/jaco.v1.{}", rpc.path), "admin", &json!({}));
        let response = send(with_header(call, "content-type", "application/grpc")).await;

        let status = tonic::Status::from_header_map(response.headers()).unwrap();
        assert_eq!(status.code(), tonic::Code::PermissionDenied, "{}", rpc.path);
    }
}

#[tokio::test]
async fn every_json_call_enforces_its_role() {
    assert!(json_calls().count() > 40);

    for (rpc, _) in json_calls() {
        let path = format!("/v1/{}", rpc.path.replace('/', "."));
        // The body is malformed, so 400 means that the gate has admitted the caller.
        let of_reader = if rpc.need == Need::Role(Role::Read) {
            400
        } else {
            403
        };

        for (token, expected) in [
            ("", 401),
            ("revoked", 401),
            ("expired", 401),
            ("admin", 403),
            ("read", of_reader),
            ("deploy", 400),
        ] {
            let response = send(request(&path, token, &json!({"unknown": 1}))).await;
            assert_eq!(response.status(), expected, "{path} as {token}");
        }
    }
}

#[tokio::test]
async fn json_call_keeps_to_the_deployments_of_its_token() {
    for (deployment, expected) in [("mine", 200), ("other", 403)] {
        let body = json!({"deployment": deployment, "service": "hush", "replicas": 2});
        assert_eq!(
            send(request("/v1/Deploy.Scale", "scoped", &body))
                .await
                .status(),
            expected
        );
    }
}

#[tokio::test]
async fn pages_need_the_ingress_and_https() {
    let page = || request("/sso", "", &json!({}));
    assert_eq!(send(page()).await.status(), 200);

    for (name, value) in [
        ("x-jaco-ingress", "guess!/sso"),
        ("x-forwarded-proto", "http"),
    ] {
        assert_eq!(send(with_header(page(), name, value)).await.status(), 403);
    }
}

#[tokio::test]
async fn refusal_announces_the_end_of_its_connection() {
    let response = send(request("/v1/Deploy.Status", "", &json!({}))).await;

    assert_eq!(response.headers()["connection"], "close");
}

#[test]
fn integer_may_be_written_with_a_zero_fraction() {
    let (_, call) = json_calls()
        .find(|(rpc, _)| rpc.path == "Deploy/Rollback")
        .unwrap();
    let encode = |to| call.encode(format!(r#"{{"to": {to}}}"#).as_bytes());

    assert_eq!(encode("7.0").unwrap(), encode("7").unwrap());
    assert!(encode("7.5").is_err());
}

#[tokio::test]
async fn scale_without_a_number_is_malformed() {
    let body = json!({"deployment": "shop", "service": "web"});

    assert_eq!(
        send(request("/v1/Deploy.Scale", "deploy", &body))
            .await
            .status(),
        400
    );
}

#[tokio::test]
async fn history_takes_the_deployment_under_either_name() {
    for (body, expected) in [
        (json!({"name": "mine"}), 200),
        (json!({"deployment": "mine"}), 200),
        (json!({"name": "mine", "deployment": "other"}), 400),
    ] {
        let response = send(request("/v1/Deploy.History", "read", &body)).await;
        assert_eq!(response.status(), expected, "{body}");
    }
}
