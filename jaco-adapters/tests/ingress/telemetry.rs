//! Tests of the access log and the Prometheus metrics of the ingress.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, OnceLock, mpsc};

use jaco_adapters::ingress::{AccessLogOutput, HyperIngress, IngressSettings};
use jaco_adapters::metrics::Metrics;
use jaco_core::ingress::RouteTable;
use jaco_core::ports::ingress_proxy::IngressProxy;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use super::support::{
    DEADLINE, Rig, Upstream, Wire, closed_address, get, ok, route, sealer, until,
};

type Line = BTreeMap<String, String>;

/// Collects the info-level log events of all tests in the process.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<Line>>>);

impl Log {
    fn start() -> Self {
        static LOG: OnceLock<Log> = OnceLock::new();
        let start = || {
            let log = Self::default();
            tracing::subscriber::set_global_default(log.clone()).unwrap();
            log
        };
        LOG.get_or_init(start).clone()
    }

    /// Waits for the first log line about `host`, which is written shortly after the response.
    fn of(&self, host: &str) -> Line {
        let mut found = None;
        until("the line is written", || {
            let lines = self.0.lock().unwrap();
            let of_host = |line: &&Line| line.get("host").is_some_and(|own| own == host);
            found = lines.iter().find(of_host).cloned();
            found.is_some()
        });
        found.unwrap()
    }
}

impl Subscriber for Log {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.level() <= &Level::INFO
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
        let mut line = Fields::default();
        event.record(&mut line);
        self.0.lock().unwrap().push(line.0);
    }

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

#[derive(Default)]
struct Fields(Line);

impl Visit for Fields {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.insert(field.name().to_owned(), value.to_owned());
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.0.insert(field.name().to_owned(), format!("{value:?}"));
    }
}

#[test]
fn access_log_has_one_line_per_request() {
    let log = Log::start();
    let upstream = Upstream::answering(|_| {
        Some("HTTP/1.1 201 Created\r\nContent-Length: 5\r\n\r\nhello".to_owned())
    });
    let rig = Rig::new();
    rig.route("logged.test", "/api", &[&upstream]);
    rig.ask("DELETE /api/x?secret=1 HTTP/1.1\r\nHost: logged.test\r\nContent-Length: 0\r\n\r\n");
    let line = log.of("logged.test");
    let request = upstream.request();
    for (name, value) in [
        ("message", "request"),
        ("subsystem", "ingress"),
        ("method", "DELETE"),
        // The query is omitted, because it may contain secrets.
        ("path", "/api/x"),
        ("status", "201"),
        ("bytes", "5"),
        ("upstream", &upstream.address.to_string()),
        ("client", "127.0.0.1"),
        ("request_id", request.header("x-request-id")[0]),
    ] {
        assert_eq!(
            line.get(name).map(String::as_str),
            Some(value),
            "{name}: {line:?}"
        );
    }
    assert_eq!(line.get("error"), None);
    assert!(line["micros"].parse::<u64>().is_ok(), "{line:?}");
}

#[test]
fn unserved_request_is_logged_without_upstream() {
    let log = Log::start();
    let rig = Rig::new();
    rig.add("refused.test", route("", false, &[closed_address()]));
    rig.ask(&get("refused.test", "/x"));
    rig.ask(&get("unknown.test", "/y"));
    let line = log.of("refused.test");
    assert_eq!(
        (line["status"].as_str(), line.get("upstream")),
        ("502", None)
    );
    let line = log.of("unknown.test");
    assert_eq!(
        (line["status"].as_str(), line["path"].as_str()),
        ("404", "/y")
    );
}

#[test]
fn access_log_includes_cause_of_502() {
    let log = Log::start();
    let rig = Rig::new();
    let (closed, closing) = (closed_address(), Upstream::answering(|_| None));
    rig.add("closed.cause.test", route("", false, &[closed]));
    rig.route("closing.cause.test", "", &[&closing]);
    rig.add("empty.cause.test", route("", false, &[]));
    for (host, cause) in [
        (
            "closed.cause.test",
            format!("{closed}: failed to connect: "),
        ),
        (
            "closing.cause.test",
            format!("{}: failed to get a response: ", closing.address),
        ),
        (
            "empty.cause.test",
            "the service has no healthy replica".to_owned(),
        ),
    ] {
        rig.ask(&get(host, "/"));
        let line = log.of(host);
        assert_eq!(line["status"], "502");
        assert!(line["error"].starts_with(&cause), "{line:?}");
    }
}

#[test]
fn retry_on_another_replica_is_counted() {
    let rig = Rig::new();
    let metrics = Metrics::new();
    metrics.add(rig.ingress.collector());
    let [first, second] = [(); 2].map(|()| Upstream::answering(|_| None));
    rig.route("retried.test", "", &[&first, &second]);
    rig.ask(&get("retried.test", "/"));
    let page = metrics.page();
    assert!(page.contains("\njaco_ingress_retries_total 1\n"), "{page}");
}

#[test]
fn response_counts_survive_table_changes() {
    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let rig = Rig::start(IngressSettings {
        workers: 2,
        metered: true,
        ..IngressSettings::new(any, any, Arc::new(sealer()))
    });
    let metrics = Metrics::new();
    metrics.add(rig.ingress.collector());
    let upstream = Upstream::answering(|request| {
        Some(if request.first().contains("missing") {
            "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n".to_owned()
        } else {
            ok("one")
        })
    });
    rig.route("a.test", "/api", &[&upstream]);
    rig.route("a.test", "", &[&upstream]);
    for path in ["/api/x", "/x", "/api/missing", "/y"] {
        rig.get(path);
    }
    rig.ask(&get("b.test", "/"));
    rig.route("c.test", "", &[&upstream]);
    rig.get("/api/z");
    let expected = [
        "jaco_ingress_requests_total{route=\"\",code=\"404\"} 1",
        "jaco_ingress_requests_total{route=\"a.test\",code=\"200\"} 2",
        "jaco_ingress_requests_total{route=\"a.test/api\",code=\"200\"} 2",
        "jaco_ingress_requests_total{route=\"a.test/api\",code=\"404\"} 1",
        "jaco_ingress_duration_seconds_count{route=\"a.test/api\"} 3",
        "jaco_ingress_duration_seconds_count{route=\"c.test\"} 0",
        "jaco_ingress_wrong_proxy_headers_total 0",
    ];
    // A response is counted after it has been sent, so the client may see it first.
    until("all responses are counted", || {
        let page = metrics.page();
        expected
            .iter()
            .all(|line| page.lines().any(|own| own == *line))
    });
    let served = &rig.ingress.responses()["a.test/api"];
    assert_eq!((served.count(), served.errors), (3, 0));
    // The metrics of a removed route disappear.
    rig.ingress.publish(Arc::default());
    let gone = || !metrics.page().contains("a.test");
    until("the workers have released the old table", gone);
}

#[tokio::test]
async fn json_access_log_has_the_fields_of_the_events() {
    let (reader, writer) = std::io::pipe().unwrap();
    let writer: Box<dyn Write + Send> = Box::new(writer);
    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let settings = IngressSettings::new(any, any, Arc::new(sealer()));
    Log::start();
    let ingress = HyperIngress::start_with_log(settings, AccessLogOutput::Json(writer)).unwrap();
    let upstream = Upstream::text("one");
    let mut table = RouteTable::default();
    table
        .domains
        .insert("a.test".into(), vec![route("", false, &[upstream.address])]);
    ingress.publish(Arc::new(table));

    let mut client = Wire::connect(ingress.http_address().unwrap());
    client.send(&get("a.test", "/a\\b?secret"));
    client.response();

    let (sender, lines) = mpsc::channel();
    std::thread::spawn(move || sender.send(BufReader::new(reader).lines().next()));
    let line = lines.recv_timeout(DEADLINE).unwrap().unwrap().unwrap();
    let line: serde_json::Value = serde_json::from_str(&line).unwrap();
    assert_eq!(line["message"], "request");
    assert_eq!(line["path"], "/a\\b");
    assert_eq!(line["status"], 200);
    assert_eq!(line["upstream"], upstream.address.to_string());
    assert_eq!(
        line["request_id"],
        upstream.request().header("x-request-id")[0]
    );
}
