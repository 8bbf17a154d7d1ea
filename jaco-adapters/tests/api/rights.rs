//! The role matrix: tries every API call with every kind of caller, based on the table from which
//! the documentation is generated.

use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use http_body_util::{BodyExt, Full};
use jaco_adapters::api::client::messages as proto;
use jaco_adapters::api::server::{ApiGate, Authentication, MANIFEST_PERMITS, routes};
use jaco_adapters::transport::gate::Gated;
use jaco_adapters::transport::incoming::Connection;
use jaco_core::access::rpc::{Need, RPCS, Rpc};
use jaco_core::access::{Author, Caller, Rights, Role};
use jaco_core::cluster::{Command, Proposal};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::hash::sha256_hex;
use jaco_core::id::{Identity, NodeName};
use jaco_core::images::building::NodeBuild;
use jaco_core::images::layers::{LayerPush, LayerSource};
use jaco_core::node::health::backlog::{MAX_BYTES_PER_IDENTITY, MAX_THREADS};
use jaco_core::ports::ControlPlane;
use jaco_core::ports::control_plane::StateCalls;
use jaco_core::time::Timestamp;
use jaco_testkit::builders::{Cluster, deployment, service};
use jaco_testkit::sample_image::SampleImage;
use prost::Message;
use tokio::sync::oneshot;
use tonic::body::Body;
use tower::{Layer, ServiceExt};

use crate::api::support::Daemon;

fn root() -> Author {
    Caller::local(NodeName::new("n1"), 0, "root".to_owned()).author
}

pub(super) fn daemon() -> Arc<Daemon> {
    let mut cluster = Cluster::of(3);
    for name in ["mine", "other"] {
        let spec = deployment(name, [("hush", service(1, "1"))]);
        cluster.deploy(spec).unwrap();
    }
    cluster.settle();
    let mut state = cluster.state;
    // The state's clock is compared with the real clock, so it must be plausible.
    state.clock = Timestamp(state.clock.0.max(1_700_000_000_000));
    let mut write = |command: Command| {
        let proposal = Proposal {
            at: state.clock,
            author: root(),
            command,
        };
        jaco_core::log::decide(&mut state, &proposal).unwrap();
    };
    for (name, rights, ttl) in tokens() {
        write(Command::TokenIssue {
            hash: sha256_hex(name.as_bytes()),
            name: Identity::new(name),
            rights,
            ttl,
        });
    }
    write(Command::TokenRevoke {
        name: Identity::new("revoked"),
        force: true,
    });
    Arc::new(Daemon {
        loses_leader_after: Default::default(),
        state: Mutex::new(Arc::new(state)),
    })
}

fn tokens() -> Vec<(&'static str, Rights, Option<Duration>)> {
    let scoped = Rights {
        deployments: Some(BTreeSet::from(["mine".into()])),
        ..Rights::of(Role::Deploy)
    };
    vec![
        ("read", Rights::of(Role::Read), None),
        ("operate", Rights::of(Role::Operate), None),
        ("deploy", Rights::of(Role::Deploy), None),
        ("scoped", scoped, None),
        ("admin", Rights::of(Role::Admin), None),
        ("revoked", Rights::of(Role::Admin), None),
        (
            "expired",
            Rights::of(Role::Admin),
            Some(Duration::from_secs(1)),
        ),
    ]
}

/// Builds a request for a deployment that the scoped token does not cover.
fn request(rpc: &Rpc) -> Vec<u8> {
    let name = || "other".to_owned();
    let hush = || "hush".to_owned();
    let volume = || proto::VolumeRequest {
        deployment: name(),
        volume: "data".to_owned(),
        ..proto::VolumeRequest::default()
    };
    let document = |kind: &str| proto::GetRequest {
        kind: kind.to_owned(),
        name: name(),
        show_secrets: true,
        consistent: false,
    };
    let offer = SampleImage::new("jaco/other/hush:1", &[]).offer;
    match rpc.path {
        "Deploy/Apply" => proto::ApplyRequest {
            bundle: serde_json::to_vec(&jaco_testkit::builders::bundle()).unwrap(),
            ..proto::ApplyRequest::default()
        }
        .encode_to_vec(),
        "Cluster/LabelNode" => proto::LabelNodeRequest {
            hostname: "n1".to_owned(),
            set: [("zone".to_owned(), "north".to_owned())].into(),
            remove: Vec::new(),
        }
        .encode_to_vec(),
        "Deploy/PlanPush" => image_request(&offer),
        "Deploy/PushLayers" => image_request(&LayerPush {
            offer,
            skipped: 0,
            source: LayerSource::Node("n1".into()),
        }),
        "Deploy/BuildImage" => image_request(&NodeBuild {
            node: "n1".into(),
            deployment: name().into(),
            service: hush().into(),
            dockerfile: "Dockerfile".to_owned(),
            options: Default::default(),
        }),
        "Deploy/Missing" => proto::ContentList {
            deployment: name(),
            hashes: Vec::new(),
        }
        .encode_to_vec(),
        "Deploy/RunningImages"
        | "Deploy/OutdatedImages"
        | "Source/SyncNow"
        | "Commits/List"
        | "Commits/Output"
        | "Commits/Plan"
        | "Commits/Approve"
        | "Releases/PlanVariables"
        | "Releases/PlanImage"
        | "Source/Pause"
        | "Source/Resume"
        | "File/Variables"
        | "File/ChangeVariables"
        | "Releases/PlanRollback"
        | "Releases/ApplyVariables"
        | "Releases/UpdateImage"
        | "Releases/Undelete"
        | "Deploy/Delete"
        | "Deploy/History"
        | "Deploy/Rollout"
        | "Deploy/PromoteRollout"
        | "Deploy/AbortRollout" => proto::NameRequest {
            name: name(),
            consistent: false,
        }
        .encode_to_vec(),
        "Releases/PlanAction" | "Releases/PerformAction" => proto::ActionRequest {
            action: format!(r#"{{"deployment": "{}", "action": "restart"}}"#, name()),
            plan: String::new(),
        }
        .encode_to_vec(),
        "Deploy/Diff" => proto::DiffRequest {
            deployment: name(),
            from: Some(1),
            ..proto::DiffRequest::default()
        }
        .encode_to_vec(),
        "Deploy/Rollback" => proto::RollbackRequest {
            deployment: name(),
            ..proto::RollbackRequest::default()
        }
        .encode_to_vec(),
        "Deploy/Scale" => proto::ScaleRequest {
            deployment: name(),
            service: hush(),
            replicas: 2,
            others: Vec::new(),
        }
        .encode_to_vec(),
        "Deploy/RunDetached" => proto::ExecStart {
            target: "other/absent".to_owned(),
            ..proto::ExecStart::default()
        }
        .encode_to_vec(),
        // Each has the deployment as its first field.
        "Deploy/Maintenance" | "Deploy/Lock" | "Deploy/Unlock" | "Deploy/CancelRun" => {
            proto::MaintenanceRequest {
                deployment: name(),
                ..proto::MaintenanceRequest::default()
            }
            .encode_to_vec()
        }
        "Deploy/Restart" | "Deploy/RunNow" => proto::RunRequest {
            deployment: name(),
            service: hush(),
        }
        .encode_to_vec(),
        "Exec/Run" | "Exec/RunOneOff" => proto::ExecInput {
            start: Some(proto::ExecStart {
                target: "other/hush".to_owned(),
                command: vec!["id".to_owned()],
                ..proto::ExecStart::default()
            }),
            ..proto::ExecInput::default()
        }
        .encode_to_vec(),
        "File/List" | "File/Set" | "File/Remove" => proto::FileRequest {
            kind: "secret".to_owned(),
            name: name(),
            consistent: false,
        }
        .encode_to_vec(),
        "Volume/Backup"
        | "Volume/Remove"
        | "Volume/Snapshot"
        | "Volume/Snapshots"
        | "Volume/RestoreSnapshot"
        | "Volume/PreviewRestore"
        | "Volume/MoveTo"
        | "Volume/Promote"
        | "HostData/Forget"
        | "Disasters/AdoptVolume"
        | "Volume/Cancel" => volume().encode_to_vec(),
        "Preview/OpenBackup" => proto::OpenBackupRequest {
            name: format!("{}.rehearsal-1", name()),
            service: "web".to_owned(),
            ..Default::default()
        }
        .encode_to_vec(),
        "Imports/Prepare" | "Volume/Restore" => proto::VolumePiece {
            volume: Some(volume()),
            data: Vec::new(),
        }
        .encode_to_vec(),
        "Deploy/Status" | "Watch/Status" | "Volume/Status" => {
            proto::StatusRequest::default().encode_to_vec()
        }
        "Deploy/Get" => document("deployment").encode_to_vec(),
        "Logs/Stream" => proto::LogsRequest {
            deployment: name(),
            service: hush(),
            ..proto::LogsRequest::default()
        }
        .encode_to_vec(),
        "Token/Issue" => proto::IssueTokenRequest {
            name: "another".to_owned(),
            all_deployments: true,
            ..proto::IssueTokenRequest::default()
        }
        .encode_to_vec(),
        "Token/Revoke" => proto::RevokeTokenRequest {
            name: "admin".to_owned(),
            force: true,
        }
        .encode_to_vec(),
        _ => Vec::new(),
    }
}

fn image_request(request: &impl serde::Serialize) -> Vec<u8> {
    let piece = proto::ImagePiece {
        data: serde_json::to_vec(request).unwrap(),
        ..proto::ImagePiece::default()
    };
    piece.encode_to_vec()
}

/// Performs a call and returns the response body or the error code.
async fn call(daemon: &Arc<Daemon>, who: Option<&str>, rpc: &Rpc) -> Result<String, ErrorCode> {
    let auth_mode = match who {
        Some(name) if name.starts_with("socket") => Authentication::Local,
        _ => Authentication::Remote,
    };
    let plane = || Arc::clone(daemon) as Arc<dyn ControlPlane>;
    let service = Gated(ApiGate::new(plane(), auth_mode)).layer(routes(plane()));
    let body = framed(request(rpc));
    let mut request = http::Request::post(format!("http://daemon/jaco.v1.{}", rpc.path))
        .header("content-type", "application/grpc")
        .header("te", "trailers");
    if let Some(name) = who.filter(|name| *name != "socket") {
        let token = name.trim_start_matches("socket with ");
        request = request.header("authorization", format!("Bearer {token}"));
    }
    let mut request = request.body(body).unwrap();
    request.extensions_mut().insert(Connection {
        address: Some(SocketAddr::from(([192, 0, 2, 1], 9))),
        certificate: None,
    });
    let answer = service.oneshot(request).await.unwrap();
    let (head, mut body) = answer.into_parts();
    let mut output = String::new();
    let mut trailers = head.headers;
    while let Ok(Some(Ok(frame))) =
        tokio::time::timeout(Duration::from_millis(200), body.frame()).await
    {
        match frame.into_data() {
            Ok(data) => output.push_str(&String::from_utf8_lossy(&data)),
            Err(frame) => trailers.extend(frame.into_trailers().unwrap_or_default()),
        }
    }
    let status = tonic::Status::from_header_map(&trailers);
    match status.filter(|status| status.code() != tonic::Code::Ok) {
        None => Ok(output),
        Some(status) => Err(error_in(&status).code),
    }
}

fn framed(message: Vec<u8>) -> Body {
    let mut framed = vec![0];
    framed.extend(u32::try_from(message.len()).unwrap().to_be_bytes());
    framed.extend(message);
    Body::new(Full::new(Bytes::from(framed)))
}

fn error_in(status: &tonic::Status) -> Error {
    let error = status.metadata().get_bin("jaco-error-bin");
    serde_json::from_slice(&error.unwrap().to_bytes().unwrap()).unwrap()
}

const REFUSALS: [ErrorCode; 3] = [
    ErrorCode::TokenInvalid,
    ErrorCode::TokenRevoked,
    ErrorCode::PermissionDenied,
];

#[tokio::test]
async fn token_limits_a_caller_on_the_socket() {
    let scale = RPCS.iter().find(|rpc| rpc.path == "Deploy/Scale").unwrap();

    for (who, expected) in [
        ("socket with read", ErrorCode::PermissionDenied),
        ("socket with revoked", ErrorCode::TokenRevoked),
        ("socket with unknown", ErrorCode::TokenInvalid),
    ] {
        assert_eq!(call(&daemon(), Some(who), scale).await, Err(expected));
    }
}

#[tokio::test]
async fn every_rpc_enforces_its_role() {
    let roles = HashMap::from([
        ("read", Role::Read),
        ("operate", Role::Operate),
        ("deploy", Role::Deploy),
        ("scoped", Role::Deploy),
        ("admin", Role::Admin),
    ]);
    let callers = [
        None,
        Some("unknown"),
        Some("read"),
        Some("operate"),
        Some("deploy"),
        Some("scoped"),
        Some("admin"),
        Some("revoked"),
        Some("expired"),
        Some("socket"),
    ];
    for rpc in RPCS {
        for who in callers {
            let daemon = daemon();
            let got = call(&daemon, who, rpc).await;
            let refusal = got.as_ref().err().copied();
            let refusal = refusal.filter(|code| REFUSALS.contains(code));
            let expected = match (who, rpc.need) {
                (Some("socket"), _) | (_, Need::JoinToken) => None,
                (_, Need::Socket) => Some(ErrorCode::PermissionDenied),
                (None | Some("unknown"), _) => Some(ErrorCode::TokenInvalid),
                (Some("revoked" | "expired"), _) => Some(ErrorCode::TokenRevoked),
                (Some(name), Need::Role(role)) => {
                    let is_let = roles[name] >= role;
                    // These calls have requirements beyond their role.
                    let is_revoking = rpc.path == "Token/Revoke" && name != "admin";
                    let is_for_all = matches!(rpc.path, "File/Set" | "File/Remove");
                    let is_bound = is_for_all && name == "scoped";
                    let needs_host = rpc.path == "Deploy/BuildImage";
                    (!is_let || is_revoking || is_bound || needs_host)
                        .then_some(ErrorCode::PermissionDenied)
                }
            };
            // Deployments outside a token's scope are either invisible or rejected.
            if who == Some("scoped") && rpc.is_scoped && expected.is_none() {
                match got {
                    Ok(output) => assert!(!output.contains("other"), "{rpc:?}: {output}"),
                    Err(code) => assert!(
                        code == ErrorCode::PermissionDenied
                            || code == ErrorCode::DeploymentNotFound,
                        "{rpc:?}: {code:?}"
                    ),
                }
                continue;
            }
            // Showing secrets requires more than the read role.
            let is_secret = rpc.path == "Deploy/Get" && matches!(who, Some("read" | "operate"));
            let expected = if is_secret {
                Some(ErrorCode::PermissionDenied)
            } else {
                expected
            };
            assert_eq!(refusal, expected, "{}, {who:?}: {got:?}", rpc.path);
        }
    }
}

#[test]
fn every_rpc_has_a_rights_row() {
    let text = include_str!("../../../jaco-client/proto/jaco/v1/jaco.proto");
    let mut service = "";
    let mut calls = BTreeSet::new();
    for line in text.lines().map(str::trim) {
        let word = |after: &str| {
            let rest = line.strip_prefix(after)?;
            rest.split([' ', '(', '{']).next()
        };
        service = word("service ").unwrap_or(service);
        if let Some(method) = word("rpc ") {
            calls.insert(format!("{service}/{method}"));
        }
    }
    let rows: BTreeSet<_> = RPCS.iter().map(|rpc| rpc.path.to_owned()).collect();
    assert_eq!(calls, rows);
}

#[tokio::test]
async fn failed_logins_and_secret_reads_are_audited() {
    let daemon = daemon();
    let find = |path: &str| RPCS.iter().find(|rpc| rpc.path == path).unwrap();
    // Failures are counted per gate. Each call here creates a new gate, so each is reported once.
    assert!(
        call(&daemon, Some("unknown"), find("Deploy/Status"))
            .await
            .is_err()
    );
    assert!(
        call(&daemon, Some("deploy"), find("Deploy/Get"))
            .await
            .is_ok()
    );

    let deadline = tokio::time::Instant::now() + Duration::from_secs(20);
    loop {
        let state = daemon.state(false).await.unwrap();
        let events: BTreeSet<&str> = state
            .audit
            .iter()
            .map(|event| event.kind.as_str())
            .collect();
        if events.contains("login_failed") && events.contains("secrets_shown") {
            break;
        }

        assert!(tokio::time::Instant::now() < deadline, "got {events:?}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn unauthenticated_request_is_rejected_before_its_body() {
    let daemon = daemon();
    let plane = || Arc::clone(&daemon) as Arc<dyn ControlPlane>;
    let service = Gated(ApiGate::new(plane(), Authentication::Remote)).layer(routes(plane()));
    let endless = futures::stream::pending::<Result<hyper::body::Frame<Bytes>, tonic::Status>>();
    let body = Body::new(http_body_util::StreamBody::new(endless));
    let request = http::Request::post("http://daemon/jaco.v1.Deploy/Apply")
        .header("content-type", "application/grpc")
        .body(body)
        .unwrap();
    let answer = tokio::time::timeout(Duration::from_secs(5), service.oneshot(request)).await;
    let answer = answer
        .expect("the gate does not wait for the body")
        .unwrap();
    let status = tonic::Status::from_header_map(answer.headers()).unwrap();
    assert_eq!(status.code(), tonic::Code::Unauthenticated);
}

fn rpc(path: &str) -> &'static Rpc {
    RPCS.iter().find(|rpc| rpc.path == path).unwrap()
}

#[tokio::test]
async fn image_push_and_prune_are_audited() {
    let daemon = daemon();
    for (path, kind) in [
        ("Deploy/PushImage", "image_push"),
        ("Cluster/PruneImages", "image_prune"),
    ] {
        // The event is recorded first, regardless of the outcome.
        let _ = call(&daemon, Some("admin"), rpc(path)).await;
        let state = daemon.state(false).await.unwrap();
        let event = state.audit.last().unwrap();
        assert_eq!(
            (event.kind.as_str(), event.identity.as_str()),
            (kind, "admin")
        );
    }
}

#[tokio::test]
async fn waiting_plans_are_bounded_and_do_not_block_status() {
    let mut releases = Vec::new();
    for _ in 0..MAX_THREADS {
        let (started, has_started) = oneshot::channel();
        let (release, released) = oneshot::channel::<()>();
        tokio::spawn(MANIFEST_PERMITS.run(move || {
            started.send(()).unwrap();
            Ok(released.blocking_recv())
        }));
        has_started.await.unwrap();
        releases.push(release);
    }
    let daemon = daemon();
    let plane = || Arc::clone(&daemon) as Arc<dyn ControlPlane>;
    let service = Gated(ApiGate::new(plane(), Authentication::Remote)).layer(routes(plane()));
    let size = 3 << 20;
    let plan = |token: &str| {
        let message = proto::PlanRequest {
            bundle: vec![b'x'; size],
            ..proto::PlanRequest::default()
        };
        let request = http::Request::post("http://daemon/jaco.v1.Deploy/Plan")
            .header("content-type", "application/grpc")
            .header("authorization", format!("Bearer {token}"))
            .body(framed(message.encode_to_vec()));
        let answer = service.clone().oneshot(request.unwrap());
        Box::pin(async {
            let status = tonic::Status::from_header_map(answer.await.unwrap().headers());
            error_in(&status.unwrap()).details["field"].clone()
        })
    };
    let mut waiting: Vec<_> = (0..MAX_BYTES_PER_IDENTITY / size)
        .map(|_| plan("read"))
        .collect();
    waiting.push(plan("deploy"));
    for request in &mut waiting {
        assert_eq!(request.now_or_never(), None);
    }
    assert_eq!(plan("read").await, "backlog");
    call(&daemon, Some("read"), rpc("Cluster/Status"))
        .await
        .unwrap();
    drop(releases);
    for field in futures::future::join_all(waiting).await {
        assert_eq!(field, "bundle");
    }
    assert_eq!(plan("read").await, "bundle");
}

#[tokio::test]
async fn no_call_reports_no_leader_after_its_write() {
    for rpc in RPCS {
        let daemon = daemon();
        let index = daemon.state.lock().unwrap().index;
        daemon.loses_leader_after.set(index).unwrap();

        let result = call(&daemon, Some("socket"), rpc).await;

        assert_ne!(result, Err(ErrorCode::NoLeader), "{}", rpc.path);
        if rpc.path == "Cluster/LabelNode" {
            assert_eq!(result, Err(ErrorCode::OutcomeUnknown));
        }
    }
}
