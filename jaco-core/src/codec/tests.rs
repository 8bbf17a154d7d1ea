//! Round trips of every operation and record, against the bytes that version 0.2 stores.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::file_keys::FileKey;
use super::incidents::MARKED;
use super::payload::{Payload, UnknownFields, decode, encode};
use super::records::ClusterRecord;
use crate::access::{Rights, Role, TokenScope};
use crate::cluster::addresses::AddressKeeper;
use crate::cluster::audit::Event;
use crate::cluster::commit_log::{CommitNews, CommitReport};
use crate::cluster::console_logins::{ConsoleLogin, ConsoleSession, LoginProof};
use crate::cluster::copy_findings::CopyFinding;
use crate::cluster::deployment::RevisionCause;
use crate::cluster::dns_zones::{DnsAction, DnsReport};
use crate::cluster::event_kind::EventKind;
use crate::cluster::exposure::{ApiExposure, SingleSignOn};
use crate::cluster::image_updates::{TagCommand, TagRecords, TagStep};
use crate::cluster::kept_variables::RollbackTarget;
use crate::cluster::node_findings::NodeFinding;
use crate::cluster::operation::{Operation, RefusedCall};
use crate::cluster::previews::{PreviewOpening, PreviewRecord};
use crate::cluster::restore_options::RestoreOptions;
use crate::cluster::sources::{GitSource, SourceAction, SourceApply, SourceFailure, SourceRecord};
use crate::cluster::store_record::StoreStep;
use crate::cluster::update::UpdateRecord;
use crate::cluster::update_action::{RollbackRisks, UpdateAction};
use crate::cluster::usage::HistorySetting;
use crate::cluster::variables::VariablesBasis;
use crate::cluster::{ClusterState, Command};
use crate::id::{DeploymentKind, DeploymentName, Identity, IdentityKind};
use crate::images::reference::Digest;
use crate::manifest::annotations::SourceCommit;
use crate::manifest::extras::ServiceExtras;
use crate::manifest::spec::FileKind;
use crate::time::Timestamp;

/// Calls `check` with each variant of [`Operation`], and each variant of its payload.
fn for_each_operation(check: impl FnMut(Operation<'_>)) {
    let deployment = &"shop".into();
    let node = &"n1".into();
    let volumes = &["data".to_owned()].into();
    let text = || "a \"b\" @c".to_owned();

    let mut all = vec![
        Operation::Basic(&Command::ImagePrune),
        Operation::ExpirePreviews,
        Operation::AddSource {
            deployment,
            source: Box::new(GitSource {
                url: text(),
                every: Duration::from_secs(5),
                ..GitSource::default()
            }),
            credential: Some((text(), 7)),
        },
        Operation::ApproveCommit(deployment, text()),
        Operation::ReportCommit(
            deployment,
            CommitReport {
                step: 1,
                commit: text(),
                news: CommitNews::Printed(vec![text()]),
            },
        ),
        Operation::SubscribeToDeploys("ops".into()),
        Operation::DeploysNotified("ops".into(), [(deployment.clone(), 1)].into()),
        Operation::Expose(None),
        Operation::Expose(Some(ApiExposure {
            sign_on: Some(SingleSignOn::default()),
            ..ApiExposure::default()
        })),
        Operation::IssueLink {
            hash: text(),
            person: Some(text()),
            role: Role::Read,
        },
        Operation::LogOut {
            cookie_hash: text(),
        },
        Operation::KeepHistory(true),
        Operation::ForgetHostData(deployment, text()),
        Operation::SteerDns(DnsAction::Adopt("a.test".into(), None)),
        Operation::ReportDns(DnsReport::Resolved(Default::default())),
        Operation::RestartInPlace(deployment, None),
        Operation::ScaleTogether(deployment, vec![("web".into(), 0)]),
        Operation::Undelete(deployment),
        Operation::AdoptVolume(deployment, text(), "n1".into()),
        Operation::ReportOfNode("n1".into(), NodeFinding::Moved(text(), text())),
        Operation::ReportOfNode("n1".into(), NodeFinding::SavedState(Ok(()))),
        Operation::UseStore(StoreStep::AddPart(1, text())),
        Operation::SteerUpdate(deployment, UpdateAction::RollBackRelease { from: 2, to: 1 }),
        Operation::RecordRefusal(RefusedCall {
            token: "ci".into(),
            call: text(),
            node: "n1".into(),
            address: [192, 0, 2, 1].into(),
        }),
        Operation::DoubtCanaries {
            deployment,
            revision: 2,
            services: ["web".into()].into(),
        },
    ];

    for action in [
        UpdateAction::Promote,
        UpdateAction::PromoteRevision(2),
        UpdateAction::Abort,
        UpdateAction::RollBackData(3, RollbackRisks::default()),
    ] {
        all.push(Operation::SteerUpdate(deployment, action));
    }
    for step in [
        TagStep::Checked([(text(), Err(text()))].into()),
        TagStep::Roll([("web".into(), (Digest::Index(text()), "hash".into()))].into()),
    ] {
        all.push(Operation::FollowTags(
            deployment,
            TagCommand { revision: 2, step },
        ));
    }
    for hash in [None, Some("old".to_owned())] {
        let basis = VariablesBasis {
            deployment: "shop.preview".into(),
            hash,
        };
        all.push(Operation::SetVariables {
            basis,
            hash: "new",
            size: 2,
        });
    }
    for finding in [
        CopyFinding::VolumeMissing,
        CopyFinding::VolumeReturned,
        CopyFinding::StandbyDamaged,
        CopyFinding::Unguarded,
        CopyFinding::BackupsGone,
        CopyFinding::BackupsRemoved(2),
        CopyFinding::Inexact(text()),
        CopyFinding::BindWritten,
        CopyFinding::VolumeOutdated,
        CopyFinding::VolumeRejoined,
        CopyFinding::VolumeMarked,
        CopyFinding::BackupFound(Default::default()),
    ] {
        all.push(Operation::ReportFinding {
            node,
            deployment,
            volumes,
            finding,
        });
    }
    for action in [
        SourceAction::Sync,
        SourceAction::Pause,
        SourceAction::Resume,
        SourceAction::Remove,
    ] {
        all.push(Operation::SteerSource(deployment, action));
    }
    for outcome in [
        Ok(text()),
        Err(SourceFailure::Unreachable(text())),
        Err(SourceFailure::AwaitsImage(text())),
        Err(SourceFailure::Rejected {
            commit: text(),
            reason: text(),
        }),
    ] {
        all.push(Operation::SourcePolled {
            deployment,
            step: 4,
            outcome,
        });
    }
    for proof in [
        LoginProof::Link(text()),
        LoginProof::SignOn {
            person: text(),
            token: "lead".into(),
        },
    ] {
        let session = ConsoleSession {
            salt: text(),
            token_hash: text(),
        };
        all.push(Operation::LogIn {
            proof,
            cookie_hash: text(),
            session,
        });
    }

    all.into_iter().for_each(check);
}

#[test]
fn every_operation_round_trips() {
    let mut tested = BTreeSet::new();
    let variant = |text: &str| text.split(['(', ' ', ',']).next().unwrap().to_owned();

    for_each_operation(|operation| {
        let command = operation.clone().into_command();

        assert_eq!(Operation::of(&command), operation);
        assert_eq!(Operation::proposed(&command).as_ref(), Ok(&operation));
        tested.insert(variant(&format!("{operation:?}")));
    });

    let declared = include_str!("../cluster/operation.rs")
        .lines()
        .filter_map(|line| line.strip_prefix("    "))
        .filter(|line| line.starts_with(char::is_uppercase));
    assert_eq!(tested, declared.map(variant).collect());
}

#[test]
fn restart_refuses_every_stored_operation() {
    for_each_operation(|operation| {
        if let Command::Restart {
            deployment,
            service,
        } = operation.into_command()
        {
            assert!(Command::restart(&deployment, service).is_err());
        }
    });
}

#[test]
fn unknown_field_is_refused_but_replayed() {
    for_each_operation(|operation| {
        let Command::Restart {
            deployment,
            service: Some(service),
        } = operation.clone().into_command()
        else {
            return;
        };

        for (position, _) in service.as_str().match_indices('{') {
            let mut newer = service.to_string();
            newer.insert_str(position + 1, "\"added\":1,");
            let command = Command::Restart {
                deployment: deployment.clone(),
                service: Some(newer.into()),
            };

            assert!(Operation::proposed(&command).is_err(), "{command:?}");
            let replayed = Operation::of(&command);
            assert!(replayed == operation || replayed == Operation::Basic(&command));
        }
    });
}

/// Decodes and encodes `json`, in which white space is ignored and `TIME` and `SPAN` are values.
#[track_caller]
fn round_trip<T: Payload>(json: &str) -> T {
    let json = json
        .replace([' ', '\n'], "")
        .replace("TIME", &serde_json::json!(Timestamp(1_500)).to_string())
        .replace("SPAN", r#"{"secs":5,"nanos":0}"#);
    let payload: T = decode(&json, UnknownFields::Refuse).unwrap();

    assert_eq!(encode(&payload), json);
    payload
}

#[track_caller]
fn round_trip_in_state<T: ClusterRecord>(json: &str) {
    let record: T = round_trip(json);
    let mut state = ClusterState::default();

    state.store_record("shop", &record);
    assert_eq!(encode(&state.record::<T>("shop").unwrap()), encode(&record));
    assert_eq!(state.records::<T>()[0].0, "shop");

    state.remove_record::<T>("shop");
    assert!(state.files.is_empty());
}

#[test]
fn every_record_of_the_cluster_round_trips() {
    round_trip_in_state::<HistorySetting>("null");
    round_trip_in_state::<ApiExposure>(
        r#"{"domain": "d", "allow": ["a"], "console": true, "sign_on": {"url": "u",
        "login_url": "l", "user_header": "h", "groups_header": "g", "groups": [["g", "t"]]}}"#,
    );
    round_trip_in_state::<ConsoleLogin>(
        r#"{"issuer": "i", "identity": "p", "rights": {"role": "read", "deployments": ["shop"],
        "allow_host": true, "allow_privileged": false}, "expires_at": TIME,
        "session": {"salt": "s", "token_hash": "t"}}"#,
    );
    round_trip_in_state::<SourceRecord>(
        r#"{"source": {"url": "u", "branch": "b", "path": "p", "environment": "e", "every": SPAN,
        "username": "u", "host_keys": "k", "allow_host": true}, "step": 1, "is_paused": true,
        "is_forced": true, "commit": "c", "applied": ["f", 2],
        "failure": [{"unreachable": "r"}, TIME], "drift": {"cause": "c", "by": "b", "at": TIME},
        "notices": ["n"]}"#,
    );
    for json in [
        r#"{"open": {"instance": 1, "applied_at": TIME, "terms": "t"}}"#,
        r#"{"closed": {"at": TIME}}"#,
        r#"{"failed": {"at": TIME, "reason": "r"}}"#,
    ] {
        round_trip_in_state::<PreviewRecord>(json);
    }
}

#[test]
fn every_record_of_a_revision_round_trips() {
    let update: UpdateRecord = round_trip(
        r#"{"data": {"is_restore": true, "base": 1, "revision": 2, "index": 3, "pending": ["v"],
        "snapshots": {}, "failure": "f", "held": ["web"], "overwritten": ["v"]},
        "hooks": [{"service": "web", "kind": "pre_start", "step": 0, "spec_hash": "h",
        "number": 4, "outcome": {"Ok": null}, "millis": 5}], "followers": ["worker"],
        "canaries": {"web": 10}, "passed_at": TIME, "snapshot_ids": ["s"]}"#,
    );
    let hook = &update.hooks[0];
    assert_eq!(hook.key().hook_kind(), Some(hook.kind));
    assert_eq!(hook.key().base(), hook.service);

    round_trip::<TagRecords>(
        r#"{"tags": {"i": {"checked_at": TIME, "running": "r", "latest": "l", "latest_since": TIME,
        "outdated_since": TIME, "failure": [TIME, "f"]}}, "skipped": ["s"]}"#,
    );
    round_trip::<ServiceExtras>(
        r#"{"group": "g", "shares_volumes": true, "restarts_with": ["db"],
        "backup_timeouts": {"v": SPAN}, "verify": ["v"],
        "rollout": {"canary": 10, "promote_after": SPAN, "ignores_responses": true},
        "backup_on_update": true, "image_update": {"rolls": true, "after": SPAN, "schedule": null},
        "previews": {"zone": "z", "ttl": SPAN, "max": 1, "memory": 2, "egress": true,
        "basic_auth": null, "data": {"v": {"scrub": ["s"], "service": "db"}}}}"#,
    );
    round_trip::<PreviewOpening>(r#"{"instance":1, "is_new":true, "terms":"t", "transfers":[]}"#);
    round_trip::<RollbackTarget>(r#"{"release": 1}"#);
    round_trip::<SourceApply>(r#"{"step": 1, "fingerprint": "f", "notices": ["n"]}"#);
    round_trip::<SourceCommit>(r#"{"id": "i", "dirty": true, "repository": "r"}"#);
    round_trip::<RestoreOptions>(r#"{"skips_save": true, "overwrites": true, "source": "s"}"#);
}

#[test]
fn every_cause_round_trips() {
    let file = |kind| RevisionCause::NewFile {
        kind,
        name: "version",
        version: 2,
    };

    for (cause, text) in [
        (RevisionCause::Apply, "apply"),
        (RevisionCause::ImageUpdate, "image update"),
        (RevisionCause::Rollback(3), "rollback to 3"),
        (
            RevisionCause::Scale {
                service: "web",
                replicas: 0,
            },
            "scale web=0",
        ),
        (RevisionCause::Restart(None), "restart"),
        (RevisionCause::Restart(Some("apply")), "restart apply"),
        (file(FileKind::Secret), "secret version version 2"),
        (file(FileKind::Config), "config version version 2"),
        (RevisionCause::Other("imported"), "imported"),
    ] {
        assert_eq!(cause.to_string(), text);
        assert_eq!(RevisionCause::of(text), cause);
    }
}

#[test]
fn every_kind_of_incident_round_trips() {
    for kind in MARKED {
        for subject in ["shop/data", "route/volume", "outdated/backup"] {
            assert_eq!(kind.topic(subject).exact(), (kind, subject.to_owned()));
        }
    }
}

#[test]
fn every_kind_of_event_round_trips() {
    for kind in EventKind::all() {
        let (key, value) = match kind {
            EventKind::Scale => ("cause", "scale web=2"),
            EventKind::Restart => ("cause", "restart"),
            EventKind::ImageUpdate => ("cause", "image update"),
            EventKind::FileUpdate => ("cause", "secret key version 2"),
            EventKind::ApiRoutesSet | EventKind::ApiRoutesRemove => ("deployment", "jaco_api"),
            EventKind::ConsoleLogin => ("name", "person (via lead)"),
            EventKind::VariablesSet => ("name", "variables/shop"),
            _ => ("deployment", "shop"),
        };
        let mut payload = BTreeMap::from([(key.to_owned(), value.to_owned())]);
        let event = Event {
            index: 1,
            at: Timestamp(0),
            kind: kind.store(&mut payload),
            identity: Identity::system(),
            payload,
        };

        assert_eq!(event.exact_kind(), kind);

        let page = include_str!("../../../docs/reference/states.md");
        assert!(page.contains(&format!("`{}`", kind.as_str())), "{kind:?}");
    }
}

#[test]
fn names_round_trip() {
    let shop = DeploymentName::new("shop");
    assert_eq!(shop.kind(), DeploymentKind::Ordinary);
    assert_eq!(shop.preview("pr-1").kind(), DeploymentKind::Preview);
    assert_eq!(
        shop.preview("rehearsal-1").kind(),
        DeploymentKind::Rehearsal
    );
    assert_eq!(DeploymentName::of_api().kind(), DeploymentKind::Api);

    let issuer = Identity::new("lead");
    let session = Identity::of_session("git:a (via admin)", &issuer);
    assert_eq!(session.kind(), IdentityKind::Session { issuer });
    assert_eq!(Identity::of_source(&shop).kind(), IdentityKind::Source);

    for (entry, scope) in [
        (shop.to_string(), TokenScope::Deployment("shop")),
        (
            Rights::previews_entry("shop"),
            TokenScope::PreviewsOf("shop"),
        ),
        (Rights::domain_entry("*.test"), TokenScope::Domain("*.test")),
    ] {
        assert_eq!(TokenScope::of(&entry.into()), scope);
    }

    for key in ["secret/record", "variables/shop", "record/history/"] {
        assert_eq!(FileKey::of(key).to_string(), key);
    }

    let keeper = AddressKeeper {
        deployment: shop,
        service: "web".into(),
        node: "n1".into(),
    };
    assert_eq!(AddressKeeper::of(&keeper.as_holder()), Some(keeper));
}
