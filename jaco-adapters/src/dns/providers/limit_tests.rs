//! Takes a lost node out of 100 dual-stack names, at servers that enforce each provider's
//! documented limits. The tests print the time, with a round trip of 50 ms.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use jaco_core::ingress::dns_records::{RecordSet, RecordSetChange, RecordSetKind};
use jaco_core::ports::DnsProvider;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::cloudflare::{self, Cloudflare};
use super::hetzner::{self, Hetzner};
use super::pacing::RequestPacer;
use super::tests::{json_api, route53};

const ZONE: &str = "example.com";
const ROUND_TRIP: Duration = Duration::from_millis(50);

/// The time, the method with the target, and the body of each request.
type RequestLog = Arc<Mutex<Vec<(Instant, String, String)>>>;

/// Starts a server. `respond` gets the requests so far, and returns a status and a body.
async fn serve(
    respond: impl Fn(&[(Instant, String, String)]) -> (u16, String) + Send + Sync + 'static,
) -> (String, RequestLog) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (log, respond) = (RequestLog::default(), Arc::new(respond));

    let shared = Arc::clone(&log);
    let service = service_fn(move |request: Request<Incoming>| {
        let (log, respond) = (Arc::clone(&shared), Arc::clone(&respond));
        async move {
            let line = format!("{} {}", request.method(), request.uri());
            let body = request.collect().await.unwrap().to_bytes().to_vec();
            let (status, text) = {
                let mut log = log.lock();
                log.push((Instant::now(), line, String::from_utf8(body).unwrap()));
                respond(&log)
            };

            tokio::time::sleep(ROUND_TRIP).await;
            let response = Response::builder()
                .status(status)
                .header("retry-after", "300");
            let mut response = response.body(text).unwrap();
            if status != 429 {
                response.headers_mut().clear();
            }
            Ok::<_, Infallible>(response)
        }
    });
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(
                http1::Builder::new().serve_connection(TokioIo::new(stream), service.clone()),
            );
        }
    });
    (url, log)
}

fn without_third_node() -> Vec<Vec<RecordSetChange>> {
    let change = |number, kind, prefix| {
        let values = [1, 2, 3].map(|node| format!("{prefix}{node}"));
        let old = RecordSet::new(&format!("site-{number}.{ZONE}"), kind, 60, &values);
        RecordSetChange::new(old, 60, &values[..2])
    };
    let of_name = |number| {
        vec![
            change(number, RecordSetKind::A, "192.0.2."),
            change(number, RecordSetKind::Aaaa, "2001:db8::"),
        ]
    };
    (0..100).map(of_name).collect()
}

async fn withdraw(provider: &dyn DnsProvider, log: &RequestLog) -> Vec<(String, String)> {
    let began = Instant::now();
    provider.apply(&without_third_node()).await.unwrap();

    let log = log.lock();
    println!("{} requests in {:.1?}", log.len(), began.elapsed());
    log.iter()
        .map(|(_, line, body)| (line.clone(), body.clone()))
        .collect()
}

#[tokio::test]
async fn cloudflare_deletes_a_node_in_one_batch() {
    let mut records = Vec::new();
    for RecordSetChange { old, .. } in without_third_node().into_iter().flatten() {
        records.extend(old.values.iter().map(|value| {
            let (id, kind) = (format!("{} {value}", old.name), old.kind.as_str());
            json!({"id": id, "name": old.name, "type": kind, "content": value, "ttl": 60})
        }));
    }
    let (url, log) = serve(move |log| {
        let (_, line, body) = log.last().unwrap();
        let page = records
            .chunks(500)
            .nth(usize::from(line.contains("page=2")));
        match serde_json::from_str::<Value>(body) {
            Ok(batch) if batch["deletes"].as_array().unwrap().len() > 200 => (400, "{}".into()),
            _ if line.contains("?name=") => (200, json!({"result": [{"id": "z"}]}).to_string()),
            _ => (
                200,
                json!({"result": page, "result_info": {"total_pages": 2}}).to_string(),
            ),
        }
    })
    .await;

    let (api, zone) = (json_api(&url, cloudflare::LIMIT), ZONE.to_owned());
    let requests = withdraw(&Cloudflare { api, zone }, &log).await;
    let [.., (_, batch)] = &requests[..] else {
        panic!("no request");
    };
    assert_eq!((requests.len(), batch.matches("3\"}").count()), (4, 200));
}

#[tokio::test]
async fn blocked_account_gets_no_further_request() {
    let (url, log) = serve(|_| (429, "{}".to_owned())).await;
    let (api, zone) = (json_api(&url, cloudflare::LIMIT), ZONE.to_owned());
    let provider = Cloudflare { api, zone };

    for _ in 0..3 {
        let error = provider.apply(&without_third_node()).await.unwrap_err();
        assert!(error.0.contains("rate limit"), "{error}");
    }
    assert_eq!(log.lock().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn cloudflare_gets_1200_requests_in_five_minutes() {
    let pacer = RequestPacer::new(cloudflare::LIMIT);
    let mut times = Vec::new();
    for _ in 0..3_000 {
        pacer.admit().await.unwrap();
        times.push(tokio::time::Instant::now());
    }

    let five_minutes = Duration::from_secs(300);
    assert!(
        times
            .windows(1_201)
            .all(|run| run[1_200] - run[0] >= five_minutes)
    );
}

#[tokio::test]
async fn route53_gets_batches_within_its_limits() {
    let (url, log) = serve(|log| {
        let (now, _, body) = log.last().unwrap();
        let recent = log
            .iter()
            .filter(|(at, ..)| *now - *at < Duration::from_secs(1));
        let error = |code| (400, format!("<Error><Code>{code}</Code></Error>"));

        match log.len() {
            _ if body.matches("<ResourceRecord>").count() > 1_000 => error("InvalidChangeBatch"),
            _ if recent.count() > 5 => error("Throttling"),
            1 => error("PriorRequestNotComplete"),
            _ => (200, String::new()),
        }
    })
    .await;

    let requests = withdraw(&route53(&url), &log).await;
    assert_eq!(requests.len(), 2);
    assert_eq!(requests[1].1.matches("<Action>CREATE").count(), 200);
}

#[tokio::test]
async fn hetzner_runs_its_actions_side_by_side() {
    let (url, log) = serve(|log| {
        let (now, line, _) = log.last().unwrap();
        let action = |id: usize| {
            let has_ended = *now - log[id].0 > Duration::from_secs(1);
            json!({"id": id, "status": if has_ended { "success" } else { "running" }})
        };

        match line.strip_prefix("GET /actions?id=") {
            Some(ids) => {
                let actions = ids.split("&id=").map(|id| action(id.parse().unwrap()));
                (
                    200,
                    json!({"actions": Vec::from_iter(actions.take(25))}).to_string(),
                )
            }
            None if log.len() == 1 => (409, json!({"error": {"code": "conflict"}}).to_string()),
            None => (201, json!({"action": action(log.len() - 1)}).to_string()),
        }
    })
    .await;

    let (api, zone) = (json_api(&url, hetzner::LIMIT), ZONE.to_owned());
    let requests = withdraw(&Hetzner { api, zone }, &log).await;
    let writes = requests
        .iter()
        .filter(|(line, _)| line.ends_with("/set_records"));
    assert_eq!(writes.count(), 201);
    assert!(requests.len() < 240, "{}", requests.len());
}
