//! The `jaco deploy` of a project with new data: copies it while the stack runs, stops the stack,
//! copies the rest and deploys.
//!
//! The originals are only read. Each import is one upload, whose volume the node removes unless it
//! completes. The old stack starts again only once the deployment's containers are gone.

use std::collections::BTreeSet;
use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use futures::future::join_all;
use jaco_client::Client;
use jaco_client::messages::{AuditRequest, NameRequest, ReadRequest, VolumeRequest};
use jaco_client::project::{Manifests, expand_home};
use jaco_core::access::view::audit::AuditRow;
use jaco_core::cluster::volumes::split_sibling;
use jaco_core::deployments::losses::check_accepted;
use jaco_core::deployments::view::changes::AppliedRevision;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::manifest::{self, Bundle};
use jaco_core::moving::inbound::{self, MoveIn};
use jaco_core::moving::stack::ComposeStack;
use jaco_core::notice::Notice;
use tokio::sync::Notify;

use super::journal::MoveJournal;
use super::{compose, dry_run, sender};
use crate::args::{Apply, WaitArgs};
use crate::commands::confirm::{confirm, is_asking};
use crate::commands::target::find_deployment;
use crate::commands::waiting::{self, for_deletion};
use crate::connection::{client, with_retries};
use crate::exit::INTERRUPTED;
use crate::signals::cancellation;
use crate::{Context, Failure};

const CONSISTENT: ReadRequest = ReadRequest { consistent: true };
/// The time after which the ingress has closed the ports of a deleted deployment.
const PORTS_CLOSED_AFTER: Duration = Duration::from_secs(1);

pub(in crate::commands) struct StackMove<'a> {
    context: &'a Context,
    client: Client,
    name: String,
    pub(in crate::commands) plan: MoveIn,
    journal: MoveJournal,
}

impl<'a> StackMove<'a> {
    /// Returns the move to which the user has agreed, or `None` if the apply needs none.
    pub(in crate::commands) async fn plan(
        context: &'a Context,
        manifests: &Manifests,
        bundle: &Bundle,
        args: &Apply,
    ) -> Result<Option<Self>, Failure> {
        if args.flags.start_empty || args.flags.dry_run || context.environment.is_some() {
            return Ok(None);
        }
        let is_requested = args.move_in;
        let spec = manifest::parse(bundle).map_err(Error::from)?;
        let name = spec.name.to_string();

        let client = client(&context.global)?;
        let cluster = with_retries(|| client.cluster_status(CONSISTENT)).await?;
        let id = cluster.cluster_id.as_ref().map_or("", |id| id.as_str());
        let mut journal = MoveJournal::open(id, &name)?;
        if journal.exists() {
            journal.lock()?;
        }

        let must_be_stopped = is_requested || journal.exists();
        let mut deployed = None;
        if find_deployment(context, &name).await?.is_some() {
            deployed = waiting::read(context, &name)
                .await?
                .parts
                .filter(|parts| must_be_stopped || inbound::has_new_parts(&spec, parts));
            if deployed.is_none() {
                return Ok(None);
            }
        }

        let mut stack = match compose::find(manifests.compose_project(bundle)).await {
            Ok(stack) => stack,
            Err(_) if compose::docker(&["--version"]).await.is_err() => ComposeStack::default(),
            Err(failure) if is_requested => return Err(failure),
            Err(failure) if compose::has_engine() && !spec.volumes.is_empty() => {
                let message = format!(
                    "{name} may have data on this machine, but {failure}; get access to Docker, \
                     or pass --start-empty"
                );
                return Err(Error::new(ErrorCode::LossNotAccepted, message).into());
            }
            Err(failure) => {
                context.printer.notice(&Notice::LocalEngineDown {
                    failure: failure.to_string(),
                });
                ComposeStack::default()
            }
        };
        if let Some(parts) = deployed {
            if stack.exclude(parts) && must_be_stopped {
                return Err(runs_twice(&name).into());
            }
            journal.close()?;
        } else if journal.has_moved() {
            let events = audit_events(&client).await?;
            stack.has_returned = !inbound::has_import_since_deletion(&events, &name);
        }
        stack.resolve_links(bundle, &spec, compose::real_path);
        stack.node = cluster
            .nodes
            .into_iter()
            .find(|node| is_own_address(&node.address))
            .map(|node| node.hostname);

        let mut this = Self {
            context,
            client,
            name,
            plan: MoveIn::default(),
            journal,
        };
        // The stack may have run since the imports of an interrupted move.
        this.remove_imports().await?;
        this.journal.began_at = cluster.raft_index;
        this.journal.has_started = false;

        let nodes = with_retries(|| this.client.nodes(CONSISTENT)).await?;
        let volumes = with_retries(|| this.client.volumes(CONSISTENT)).await?;
        this.plan = inbound::plan((bundle, &spec), &stack, &nodes, &volumes, is_requested)?;
        if !this.plan.has_work() && this.plan.stops.is_empty() {
            return Ok(None);
        }

        this.check_apply(bundle.clone()).await?;
        if this.plan.has_work() {
            check_accepted(&bundle.accepted, &this.plan.losses)?;
            context.printer.notices(&this.plan.notices);
            let is_supported = context.ports.folder_sender().is_some();
            this.confirm_move(args, is_supported)?;
        }
        this.journal.lock()?;
        Ok(Some(this))
    }

    /// Moves the data, and then awaits `deploy`. After a failure, the old stack runs again.
    pub(in crate::commands) async fn run(
        &mut self,
        deploy: impl Future<Output = Result<AppliedRevision, Failure>>,
    ) -> Result<AppliedRevision, Failure> {
        let printer = self.context.printer;
        let moved = async {
            self.copy().await?;
            printer.note(&format!("Starting {}", self.name));
            deploy.await
        };
        let outcome = tokio::select! {
            outcome = moved => outcome,
            () = cancellation() => Err(Failure::Silent(INTERRUPTED)),
        };

        if outcome.is_ok() {
            printer.note(
                "The original data is unchanged. Scripts and cron jobs that call `docker compose` \
                 or `docker exec` would still use it: change them to `jaco run` or `jaco exec`.",
            );
            self.journal.remove()?;
        } else if let Err(failure) = self.undo().await {
            printer.notice(&Notice::MoveNotUndone {
                failure: failure.to_string(),
            });
        }
        outcome
    }

    /// Fails before anything is stopped if the cluster would reject the files.
    async fn check_apply(&self, mut bundle: Bundle) -> Result<(), Failure> {
        self.plan.annotate(&mut bundle);
        dry_run(&self.client, bundle).await.map(drop)
    }

    fn confirm_move(&self, args: &Apply, is_supported: bool) -> Result<(), Failure> {
        let name = &self.name;
        let steps = self.plan.steps();
        let is_requested = args.move_in;

        let advice = if !is_supported {
            "that needs Linux here, so stop the stack and use `jaco volume import`"
        } else if !is_requested && (!is_asking(false) || args.flags.waiting.is_declined()) {
            "pass --move-in to do that"
        } else {
            self.context.printer.note(&format!(
                "To move {name} in, JACO will:\n  {}",
                steps.join("\n  ")
            ));
            return confirm(
                self.context,
                "The originals stay as they are.",
                is_requested,
            );
        };

        let message = format!(
            "{name} has data or containers on this machine, and moving it in would {}; {advice}, \
             or pass --start-empty to leave them behind",
            steps.join(", ")
        );
        Err(Error::new(ErrorCode::LossNotAccepted, message).into())
    }

    async fn copy(&mut self) -> Result<(), Failure> {
        let Self {
            context,
            client,
            name,
            plan,
            journal,
        } = self;
        journal.imported = plan
            .imports
            .iter()
            .map(|import| split_sibling(&import.key).0.to_owned())
            .collect();
        journal.save()?;

        let program = context.ports.folder_sender().unwrap_or_default();
        let failed = Notify::new();
        let mut controls = Vec::new();
        let mut uploads = Vec::new();
        for import in &plan.imports {
            context.printer.note(&format!("Copying {}", import.key));
            let in_container =
                !plan.stops.is_empty() || std::fs::read_dir(expand_home(&import.key)).is_err();
            let (archive, control) = sender::live(&program, import, in_container).await?;
            let request = volume_request(name, &import.key, import.node.as_str());

            controls.push(control);
            uploads.push(async {
                client
                    .prepare_volume(request, archive)
                    .await
                    .inspect_err(|_| failed.notify_one())
            });
        }

        let switch = async {
            let mut controls = controls;
            tokio::select! {
                _ = join_all(controls.iter_mut().map(sender::SenderControl::ready)) => {}
                () = failed.notified() => return Ok(Vec::new()),
            }

            stop(context, plan, journal).await?;
            controls.iter_mut().for_each(sender::SenderControl::finish);
            Ok::<_, Failure>(controls)
        };

        // A stop is never abandoned halfway, or it could overtake the start that undoes it.
        let uploaded = futures::future::try_join_all(uploads);
        let (switched, uploaded) = tokio::join!(switch, uploaded);
        switched?;
        uploaded?;

        journal.mark_moved()?;
        journal.has_started = true;
        journal.save()
    }

    async fn undo(&mut self) -> Result<(), Failure> {
        let printer = self.context.printer;
        let name = &self.name;

        if self.journal.has_started && self.is_deployed().await? {
            // Without a stack to return to, the deployment stays for its logs.
            if self.journal.stopped.is_empty() {
                return self.journal.remove();
            }

            let request = NameRequest {
                name: name.clone(),
                consistent: false,
            };
            with_retries(|| self.client.delete(request.clone())).await?;
            for_deletion(self.context, name, WaitArgs::FOR_STEP).await?;
            tokio::time::sleep(PORTS_CLOSED_AFTER).await;
            printer.note(&format!(
                "Deleted {name}. Its named volumes are kept, with what it has written since its \
                 start: see `jaco volume list {name}`."
            ));
        }

        for (id, policy) in &self.journal.policies {
            compose::control(&["update", "--restart", policy], [id]).await?;
        }
        compose::control(&["start"], self.journal.stopped.iter().rev()).await?;
        if !self.journal.stopped.is_empty() {
            printer.note("The containers of docker compose run again.");
        }

        self.remove_imports().await?;
        self.journal.remove()
    }

    async fn is_deployed(&self) -> Result<bool, Failure> {
        match waiting::read(self.context, &self.name).await {
            Err(Failure::Error(error)) if error.code == ErrorCode::DeploymentNotFound => Ok(false),
            report => report.map(|_| true),
        }
    }

    /// Removes the volumes of an unfinished move, unless a container may have written to them.
    async fn remove_imports(&mut self) -> Result<(), Failure> {
        if self.journal.imported.is_empty() {
            return Ok(());
        }

        let events = audit_events(&self.client).await?;
        if !inbound::are_imports_unused(&events, &self.name, self.journal.began_at) {
            return Ok(());
        }

        // The last of several anonymous volumes loses its number, so each needs a new list.
        loop {
            let list = with_retries(|| self.client.volumes(CONSISTENT)).await?;
            let Some(row) = list.volumes.iter().find(|row| {
                row.deployment.as_str() == self.name
                    && self.journal.imported.contains(split_sibling(&row.volume).0)
            }) else {
                break;
            };

            let request = volume_request(&self.name, &row.volume, row.node.as_str());
            with_retries(|| self.client.remove_volume(request.clone())).await?;
        }

        self.journal.imported.clear();
        self.journal.save()
    }
}

async fn audit_events(client: &Client) -> Result<Vec<AuditRow>, Failure> {
    let request = AuditRequest {
        consistent: true,
        ..AuditRequest::default()
    };

    Ok(with_retries(|| client.audit(request.clone())).await?.events)
}

async fn stop(context: &Context, plan: &MoveIn, journal: &mut MoveJournal) -> Result<(), Failure> {
    for container in plan.stops.iter().flatten() {
        if container.returns_at_boot() {
            journal
                .policies
                .insert(container.id.clone(), container.restart.clone());
        }
        if container.is_running && !journal.stopped.contains(&container.id) {
            journal.stopped.push(container.id.clone());
        }
    }

    // Containers of an interrupted move may have been removed since.
    let existing = BTreeSet::from_iter(plan.stops.iter().flatten().map(|container| &container.id));
    journal.stopped.retain(|id| existing.contains(id));
    journal.policies.retain(|id, _| existing.contains(id));
    journal.save()?;
    if existing.is_empty() {
        return Ok(());
    }

    context
        .printer
        .note("Stopping the containers of docker compose");
    compose::control(&["update", "--restart=no"], journal.policies.keys()).await?;
    for stage in &plan.stops {
        compose::control(&["stop"], stage.iter().map(|container| &container.id)).await?;
    }
    for container in plan.stops.iter().flatten() {
        compose::require_complete_files(container).await?;
    }

    let sources = Vec::from_iter(
        plan.imports
            .iter()
            .map(|import| (expand_home(&import.key), import.volume.clone())),
    );
    match compose::writer_of(sources).await? {
        Some(writer) => {
            let message =
                format!("the container {writer} can write to the data too; stop it first");
            Err(Error::invalid("volumes", message).into())
        }
        None => Ok(()),
    }
}

/// Returns the error for a stack next to a deployment, whose data a move would have to replace.
fn runs_twice(name: &str) -> Error {
    let message = format!(
        "{name} exists in the cluster, and also runs under docker compose; run `docker compose \
         stop` to keep the cluster's data, or `jaco delete {name}` to move in again"
    );
    Error::invalid("deployment", message)
}

fn volume_request(deployment: &str, key: &str, node: &str) -> VolumeRequest {
    VolumeRequest {
        deployment: deployment.to_owned(),
        volume: key.to_owned(),
        node: node.to_owned(),
        ..VolumeRequest::default()
    }
}

fn is_own_address(address: &str) -> bool {
    address
        .parse()
        .is_ok_and(|address: SocketAddr| UdpSocket::bind((address.ip(), 0)).is_ok())
}
