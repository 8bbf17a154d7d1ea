//! Tests for CA behaviour that Pebble cannot show: renewals, and pending orders whose challenge has
//! failed.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ::http::{Request, Response};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use bytes::Bytes;
use futures::FutureExt;
use http_body_util::{BodyExt, Full};
use instant_acme::{Account, BodyWrapper, BytesResponse, Error, HttpClient, NewAccount};
use jaco_core::cluster::certs::Stage;
use parking_lot::Mutex;
use rcgen::{CertificateParams, KeyPair};
use serde_json::{Value, json};

use super::error::{LastProblem, refusal};
use super::{ChallengeType, OrderFailure, advance, place_renewal};

/// A fake CA that fails a challenge once it is marked as ready.
#[derive(Default)]
struct FailingCa {
    has_validated: AtomicBool,
    /// The payloads of new orders.
    orders: Arc<Mutex<Vec<Value>>>,
}

impl HttpClient for FailingCa {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>> {
        let (head, body) = request.into_parts();
        let path = head.uri.path();
        let mut challenge = json!({
            "type": "http-01",
            "url": "https://ca.test/challenge",
            "token": "t",
            "status": "pending",
        });
        // The response to the ready request still shows the challenge as pending.
        let has_validated = &self.has_validated;
        if has_validated.fetch_or(path == "/challenge", Ordering::Relaxed) {
            challenge["status"] = json!("invalid");
            challenge["error"] = json!({ "detail": "a.test returned 404" });
        }
        let body = match path {
            "/directory" => json!({
                "newNonce": "https://ca.test/nonce",
                "newAccount": "https://ca.test/account",
                "newOrder": "https://ca.test/orders",
                "renewalInfo": "https://ca.test/renewals",
            }),
            "/orders" => {
                let order = payload(body);
                self.orders.lock().push(order.clone());
                json!({
                    "status": "pending",
                    "authorizations": ["https://ca.test/authorization"],
                    "finalize": "https://ca.test/finalize",
                    "replaces": order["replaces"],
                })
            }
            "/order" => json!({
                "status": "pending",
                "authorizations": ["https://ca.test/authorization"],
                "finalize": "https://ca.test/finalize",
            }),
            "/authorization" => json!({
                "identifier": { "type": "dns", "value": "a.test" },
                "status": "pending",
                "challenges": [challenge],
            }),
            "/challenge" => challenge,
            _ => json!({}),
        };
        let answer = Response::builder()
            .header("replay-nonce", "n")
            .header("location", "https://ca.test/account/1")
            .body(Full::new(Bytes::from(body.to_string())))
            .expect("a response");
        Box::pin(async { Ok(BytesResponse::from(answer)) })
    }
}

/// Decodes the payload of a signed request.
fn payload(body: BodyWrapper<Bytes>) -> Value {
    let body = body.collect().now_or_never().unwrap().unwrap().to_bytes();
    let signed: Value = serde_json::from_slice(&body).unwrap();
    let payload = BASE64_URL_SAFE_NO_PAD.decode(signed["payload"].as_str().unwrap());
    serde_json::from_slice(&payload.unwrap()).unwrap()
}

async fn account_at(ca: FailingCa) -> Account {
    let wanted = NewAccount {
        contact: &[],
        terms_of_service_agreed: true,
        only_return_existing: false,
    };
    let builder = Account::builder_with_http(Box::new(ca));
    let made = builder.create(&wanted, "https://ca.test/directory".to_owned(), None);
    made.await.expect("an account").0
}

#[tokio::test]
async fn renewal_order_names_replaced_certificate() {
    let mut params = CertificateParams::default();
    params.use_authority_key_identifier_extension = true;
    params.key_identifier_method = rcgen::KeyIdMethod::PreSpecified(b"key".to_vec());
    params.serial_number = Some(vec![1, 2, 3].into());
    let served = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
    let ca = FailingCa::default();
    let orders = Arc::clone(&ca.orders);
    let account = account_at(ca).await;
    for chain in [&served.pem(), "damaged"] {
        place_renewal(
            &account,
            &"a.test".into(),
            Some(chain),
            &ChallengeType::Http01,
        )
        .await
        .unwrap();
    }
    let orders = orders.lock();
    let replaced: Vec<_> = orders.iter().map(|it| it["replaces"].as_str()).collect();
    assert_eq!(replaced, [Some("a2V5.AQID"), None]);
}

#[tokio::test]
async fn regression_failed_challenge_reports_ca_error() {
    let account = account_at(FailingCa::default()).await;
    let Err(OrderFailure(stage, error)) = advance(
        &account,
        "https://ca.test/order",
        &[],
        &ChallengeType::Http01,
    )
    .await
    else {
        panic!("the order should have failed")
    };
    let refused = refusal(stage, &error, &LastProblem::default());
    assert_eq!(refused.stage, Stage::Validation);
    assert_eq!(refused.reason, "a.test returned 404");
}
