//! Tests stopping and observing a container when the engine misbehaves.

use std::path::{Path, PathBuf};

use jaco_core::node::containers::labels::ContainerRole;
use jaco_core::ports::container_runtime::HealthStatus;
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};

use super::*;
use crate::docker::inspections::InspectionCache;
use crate::docker::observe::observe;

/// A container whose health checks have timed out.
const TIMED_OUT: &str = r#"{"Id": "a", "State": {"Status": "running", "Health": {
    "Status": "unhealthy", "FailingStreak": 3,
    "Log": [{"Output": "Health check exceeded timeout (3s)"}]}}}"#;

/// A running container that JACO manages.
const RUNNING: &str = r#"{"Id": "a", "Name": "/web-1", "State": {"Running": true},
    "Config": {"Labels": {"jaco.cluster_id": "cluster", "jaco.replica_id": "web-1"}}}"#;

/// A container that has the same labels from its image.
const LOOKALIKE: &str = r#"{"Id": "b", "Name": "/other", "State": {"Running": true},
    "Config": {"Labels": {"jaco.cluster_id": "cluster", "jaco.replica_id": "web-1"}}}"#;

/// A replica, a person's container and a helper, all from an image with JACO's labels.
const LISTED: &str = r#"[
    {"Id": "a", "Names": ["/web-1"], "State": "running",
        "Labels": {"jaco.replica_id": "web-1", "jaco.volume": ""}},
    {"Id": "b", "Names": ["/other"], "State": "running",
        "Labels": {"jaco.replica_id": "web-1", "jaco.volume": ""}},
    {"Id": "c", "Names": ["/jaco-check-0123456789ab"], "State": "running",
        "Labels": {"jaco.replica_id": "web-1", "jaco.volume": ""}}]"#;

/// The fake engine's response to a request about one container.
#[derive(Clone, Copy)]
enum StubBehaviour {
    Answers,
    /// Answers whatever does not need containerd.
    Stalls,
    RefusesStop,
    Disconnects,
    Hangs,
}

/// A fake engine on a Unix socket in a temporary directory, which implements just enough of the
/// API.
struct Stub {
    folder: PathBuf,
    /// The first line of each request, in order of arrival.
    requests: Arc<Mutex<Vec<String>>>,
}

impl Stub {
    fn start(name: &str, behaviour: StubBehaviour) -> (Self, Lifecycle) {
        let folder = std::env::temp_dir().join(format!("jaco-stub-{name}-{}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        let socket = folder.join("docker.sock");
        let listener = UnixListener::bind(&socket).unwrap();

        let requests = Arc::new(Mutex::new(Vec::new()));
        let log = Arc::clone(&requests);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(answer(stream, behaviour, Arc::clone(&log)));
            }
        });
        (
            Self {
                folder: folder.clone(),
                requests,
            },
            lifecycle(&socket, &folder),
        )
    }
}

impl Drop for Stub {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}

fn lifecycle(socket: &Path, folder: &Path) -> Lifecycle {
    Lifecycle {
        guard: OnceLock::new(),
        attached: Attached::default(),
        engine: Arc::new(DockerEngine::new(&format!("unix://{}", socket.display()))),
        files: FileStore::new(folder.join("files")),
    }
}

async fn answer(stream: UnixStream, behaviour: StubBehaviour, log: Arc<Mutex<Vec<String>>>) {
    let mut stream = BufReader::new(stream);
    let mut first = String::new();
    if stream.read_line(&mut first).await.is_err() {
        return;
    }
    let mut line = String::new();
    while stream.read_line(&mut line).await.is_ok_and(|read| read > 2) {
        line.clear();
    }
    log.lock().push(first.clone());

    let (status, body) = match behaviour {
        _ if first.contains("/version") => ("200 OK", r#"{"ApiVersion":"1.41"}"#),
        _ if first.contains("/containers/json") => ("200 OK", LISTED),
        _ if first.contains("/containers/b/") => ("200 OK", LOOKALIKE),
        StubBehaviour::Stalls if first.contains("/top") => std::future::pending().await,
        StubBehaviour::Answers | StubBehaviour::Stalls => ("200 OK", TIMED_OUT),
        StubBehaviour::RefusesStop if first.starts_with("GET ") => ("200 OK", RUNNING),
        StubBehaviour::RefusesStop if first.starts_with("DELETE ") => ("204 No Content", ""),
        StubBehaviour::RefusesStop => ("500 Internal Server Error", r#"{"message":"no"}"#),
        StubBehaviour::Disconnects => return,
        StubBehaviour::Hangs => std::future::pending().await,
    };
    let length = body.len();
    let head = format!(
        "HTTP/1.1 {status}\r\nContent-Type: application/json\r\nContent-Length: {length}\r\n\
         Connection: close\r\n\r\n"
    );
    let _ = stream.write_all(format!("{head}{body}").as_bytes()).await;
}

const BRIEF: StopTiming = StopTiming {
    grace: Duration::ZERO,
    limit: Duration::from_millis(50),
};

#[tokio::test]
async fn hanging_stop_times_out() {
    let (_stub, lifecycle) = Stub::start("mute", StubBehaviour::Hangs);
    lifecycle.stop("any", BRIEF).await.unwrap();
}

#[tokio::test]
async fn rejected_stop_allows_forced_removal() {
    let (stub, lifecycle) = Stub::start("refusing", StubBehaviour::RefusesStop);

    lifecycle.remove("a", Box::pin(async {})).await.unwrap();

    let mut writes = stub.requests.lock().clone();
    writes.retain(|request| !request.starts_with("GET "));
    let [stop, removal] = writes.as_slice() else {
        panic!("expected a stop and a removal, got {writes:?}");
    };
    assert!(stop.contains("/containers/a/stop"), "{stop}");
    assert!(removal.starts_with("DELETE "), "{removal}");
    assert!(removal.contains("force=true"), "{removal}");
}

#[tokio::test]
async fn stop_fails_when_connection_is_lost() {
    let (_stub, lifecycle) = Stub::start("gone", StubBehaviour::Disconnects);
    let timing = StopTiming::of(None);
    lifecycle.stop("any", timing).await.unwrap_err();
}

#[tokio::test]
async fn unanswered_inspection_repeats_the_last_one() {
    let cache = InspectionCache::default();
    let observed = async |name, behaviour| {
        let (_stub, lifecycle) = Stub::start(name, behaviour);
        cache.invalidate("a");
        observe(&lifecycle.engine, &"cluster".into(), &cache).await
    };

    observed("unknown", StubBehaviour::Disconnects)
        .await
        .unwrap_err();
    let before = observed("fine", StubBehaviour::Answers).await.unwrap();
    let after = observed("stuck", StubBehaviour::Disconnects).await.unwrap();

    assert_eq!(after.len(), 1);
    assert_eq!(after, before);
}

#[tokio::test]
async fn check_that_times_out_in_containerd_is_no_failure() {
    let cache = InspectionCache::default();

    for (behaviour, health) in [
        (StubBehaviour::Answers, HealthStatus::Unhealthy),
        (StubBehaviour::Stalls, HealthStatus::Unchecked),
        (StubBehaviour::Answers, HealthStatus::Unchecked),
    ] {
        let (_stub, lifecycle) = Stub::start("stalled", behaviour);
        cache.invalidate("a");

        let seen = observe(&lifecycle.engine, &"cluster".into(), &cache).await;
        assert_eq!(seen.unwrap()[0].health, Some(health));
    }
}

#[tokio::test]
async fn labels_of_an_image_give_a_container_no_role() {
    let (stub, lifecycle) = Stub::start("labels", StubBehaviour::Answers);

    for (role, id) in [(ContainerRole::Replica, "a"), (ContainerRole::Helper, "c")] {
        let listed = roles::list(&lifecycle.engine, role, &[]).await.unwrap();
        let ids = listed.into_iter().filter_map(|container| container.id);
        assert_eq!(Vec::from_iter(ids), [id]);
    }

    lifecycle.remove("b", Box::pin(async {})).await.unwrap_err();
    let requests = stub.requests.lock();
    assert!(requests.iter().all(|request| request.starts_with("GET ")));
}

#[tokio::test]
async fn hung_container_delays_only_one_observation() {
    let cache = InspectionCache::default();
    let cluster = "cluster".into();
    let (_stub, fine) = Stub::start("before-hang", StubBehaviour::Answers);
    let before = observe(&fine.engine, &cluster, &cache).await.unwrap();

    let (stub, hung) = Stub::start("hang", StubBehaviour::Hangs);
    for _ in 0..5 {
        cache.invalidate("a");
        let seen = tokio::time::timeout(SHORT_TIMEOUT, observe(&hung.engine, &cluster, &cache));
        assert_eq!(seen.await.unwrap().unwrap(), before);
    }

    // One inspection has timed out, and one waits for the end of the hang.
    let requests = stub.requests.lock();
    let inspections = requests
        .iter()
        .filter(|request| request.contains("/containers/a/"));
    assert!(inspections.count() <= 2, "{requests:?}");
}
