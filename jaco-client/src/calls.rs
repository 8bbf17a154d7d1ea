//! The table of API calls: `client method = service::rpc(request) -> response`.
//!
//! `build.rs` puts each response type into the generated gRPC client and server trait, and
//! `stubs.rs` turns each row into a method of [`Client`](super::Client). A caller or handler that
//! uses a different type does not compile. Paths of response types are relative to `jaco_core`.
//!
//! Protobuf drops the fields that a daemon does not know. A write whose request has gained one
//! therefore ends with `since <version>`, and the client does not send it to an older daemon.
//!
//! Calls that carry bytes (archives, logs and exec) have protobuf responses and are defined in
//! `client.rs`.

calls! {
    // Writes with a single JSON response.
    documents {
        /// Joins the daemon to a cluster.
        join = ClusterClient::join(JoinRequest) -> use_cases::receipt::NodeJoined;
        /// Creates a shared network.
        create_network = ClusterClient::create_network(NameRequest)
            -> use_cases::receipt::NetworkCreated;
        /// Removes an unused shared network.
        remove_network = ClusterClient::remove_network(NameRequest)
            -> use_cases::receipt::NetworkRemoved;
        /// Stores the credential of a registry.
        log_in_to_registry = ClusterClient::log_in_to_registry(RegistryLogin)
            -> use_cases::receipt::RegistryLoggedIn;
        /// Removes the credential of a registry.
        log_out_of_registry = ClusterClient::log_out_of_registry(NameRequest)
            -> use_cases::receipt::RegistryLoggedOut;
        /// Removes unused images now.
        prune_images = ClusterClient::prune_images(Empty) -> images::view::image::ImageList;
        /// Starts or cancels the drain of a node.
        drain_node = ClusterClient::drain_node(DrainNodeRequest)
            -> use_cases::receipt::NodeDraining;
        /// Sets or removes labels of a node.
        label_node = ClusterClient::label_node(LabelNodeRequest) -> use_cases::receipt::NodeLabels;
        /// Removes a node from the cluster.
        remove_node = ClusterClient::remove_node(RemoveNodeRequest)
            -> use_cases::receipt::NodeRemoved;
        /// Starts the rotation of cluster keys.
        rotate_keys = ClusterClient::rotate_keys(RotateKeysRequest)
            -> use_cases::receipt::RotationsStarted;
        /// Validates and commits manifests.
        apply = DeployClient::apply(ApplyRequest) -> deployments::view::changes::AppliedRevision,
            since Version::new(0, 4, 0);
        /// Sets and removes variables of a deployment.
        change_variables = FileClient::change_variables(ChangeVariablesRequest)
            -> status::variables::VariableList;
        /// Stops and deletes a deployment.
        delete = DeployClient::delete(NameRequest) -> use_cases::receipt::DeploymentDeleting;
        /// Returns to an earlier revision or release, with or without its data.
        rollback = DeployClient::rollback(RollbackRequest)
            -> deployments::view::changes::AppliedRevision,
            since Version::new(0, 4, 0);
        /// Applies the stored variables to the current release.
        apply_variables = ReleasesClient::apply_variables(ChangeVariablesRequest)
            -> deployments::view::changes::AppliedRevision;
        /// Changes one image of the current release.
        update_image = ReleasesClient::update_image(UpdateImageRequest)
            -> deployments::view::changes::AppliedRevision;
        /// Brings back a deployment that was deleted in the last week.
        undelete = ReleasesClient::undelete(UndeleteRequest)
            -> deployments::view::changes::AppliedRevision;
        /// Promotes the canaries of a deployment.
        promote_rollout = DeployClient::promote_rollout(PromoteRequest)
            -> deployments::view::changes::AppliedRevision,
            since Version::new(0, 4, 0);
        /// Drops the recorded nodes of a path of the host, or of an external volume.
        forget_host_data = HostDataClient::forget(VolumeRequest)
            -> use_cases::receipt::HostDataForgotten;
        /// Takes all deployments from a store, and begins to restore their volumes.
        restore_cluster = DisastersClient::restore(ClusterRestoreRequest)
            -> volumes::view::recovery::ClusterRestore;
        /// Continues a lost or outdated volume with the data that a node has.
        adopt_volume = DisastersClient::adopt_volume(VolumeRequest)
            -> volumes::view::volume::VolumeRow;
        /// Gives up this node's side of a fork.
        leave_fork = DisastersClient::leave(Empty) -> volumes::view::recovery::ForkLeft;
        /// Stops the update in progress, and returns to the last healthy revision.
        abort_rollout = DeployClient::abort_rollout(NameRequest)
            -> deployments::view::changes::AppliedRevision;
        /// Keeps the address records of a zone on the nodes that serve.
        manage_zone = DnsRecordsClient::manage(ManageZoneRequest)
            -> ingress::view::dns_records::DnsZoneList;
        /// Stops changing the records of a zone.
        unmanage_zone = DnsRecordsClient::unmanage(NameRequest)
            -> ingress::view::dns_records::DnsZoneList;
        /// Takes over the address records of a name.
        adopt_dns_name = DnsRecordsClient::adopt(AdoptNameRequest)
            -> ingress::view::dns_records::DnsZoneList;
        /// Stops changing the records of a name.
        release_dns_name = DnsRecordsClient::release(NameRequest)
            -> ingress::view::dns_records::DnsZoneList;
        /// Orders a certificate now.
        renew_certificate = DeployClient::renew_certificate(RenewCertificateRequest)
            -> use_cases::receipt::CertificateOrdering;
        /// Stores a certificate and its key.
        import_certificate = DeployClient::import_certificate(ImportCertificateRequest)
            -> use_cases::receipt::CertificateImported;
        /// Removes an imported certificate.
        remove_certificate = DeployClient::remove_certificate(NameRequest)
            -> use_cases::receipt::CertificateRemoved;
        /// Changes the replica count of one or more services.
        scale = DeployClient::scale(ScaleRequest) -> deployments::view::changes::AppliedRevision,
            since Version::new(0, 4, 0);
        /// Restarts the containers of replicas in turn, or replaces them with new ones.
        restart = DeployClient::restart(RestartRequest)
            -> deployments::view::changes::AppliedRevision,
            since Version::new(0, 4, 0);
        /// Starts or ends the maintenance of a deployment's routes.
        maintenance = DeployClient::maintenance(MaintenanceRequest)
            -> use_cases::receipt::MaintenanceSet;
        /// Starts a run of a scheduled service.
        run_now = DeployClient::run_now(RunRequest) -> use_cases::receipt::RunStarted;
        /// Starts a one-off container that runs without a client.
        run_detached = DeployClient::run_detached(ExecStart) -> use_cases::receipt::RunStarted;
        /// Stops a detached or scheduled run.
        cancel_run = DeployClient::cancel_run(CancelRunRequest) -> use_cases::receipt::RunCancelled;
        /// Stops the deploys of other identities.
        lock = DeployClient::lock(LockRequest) -> use_cases::receipt::LockSet;
        /// Ends the lock of a deployment.
        unlock = DeployClient::unlock(UnlockRequest) -> use_cases::receipt::LockSet;
        /// Sets a secret or config.
        set_file = FileClient::set(SetFileRequest) -> use_cases::receipt::FileStored;
        /// Removes an unused secret or config.
        remove_file = FileClient::remove(FileRequest) -> use_cases::receipt::FileRemoved;
        /// Adds a notification receiver.
        add_receiver = NotifyClient::add(ReceiverRequest) -> use_cases::receipt::ReceiverAdded;
        /// Removes a notification receiver.
        remove_receiver = NotifyClient::remove(NameRequest) -> use_cases::receipt::ReceiverRemoved;
        /// Sends a test message to one or all receivers.
        test_receivers = NotifyClient::test(NameRequest) -> health::view::receiver::ReceiverTests;
        /// Removes an unused volume.
        remove_volume = VolumeClient::remove(VolumeRequest) -> use_cases::receipt::VolumeRemoved;
        /// Sets the store for backups of volumes.
        set_volume_store = VolumeClient::set_store(VolumeStoreRequest)
            -> volumes::view::volume_copies::StoreReceipt;
        /// Begins a backup of volumes.
        snapshot = VolumeClient::snapshot(VolumeRequest)
            -> volumes::view::volume_copies::CopyStatus;
        /// Begins to restore a volume from the store.
        restore_snapshot = VolumeClient::restore_snapshot(SnapshotRequest)
            -> volumes::view::volume_copies::CopyStatus;
        /// Begins to restore a deployment from the store.
        restore_deployment = VolumeClient::restore_deployment(SnapshotRequest)
            -> volumes::view::volume_copies::CopyStatus;
        /// Begins to move a volume.
        move_volume = VolumeClient::move_to(VolumeRequest)
            -> volumes::view::volume_copies::CopyStatus;
        /// Begins to promote a standby copy.
        promote_volume = VolumeClient::promote(VolumeRequest)
            -> volumes::view::volume_copies::CopyStatus;
        /// Abandons the transfer of a volume.
        cancel_transfer = VolumeClient::cancel(VolumeRequest)
            -> volumes::view::volume_copies::CopyStatus;
        /// Revokes an operator token.
        revoke_token = TokenClient::revoke(RevokeTokenRequest) -> use_cases::receipt::TokenRevoked;
        /// Creates or updates a rehearsal.
        rehearse = PreviewClient::rehearse(RehearseRequest)
            -> deployments::view::changes::AppliedRevision;
        /// Starts a private copy of a service on a backup.
        open_backup = PreviewClient::open_backup(OpenBackupRequest)
            -> deployments::view::changes::AppliedRevision;
        /// Sets the git branch that a deployment follows.
        add_source = SourceClient::add(SourceRequest) -> deployments::view::sources::SourceList,
            since Version::new(0, 4, 0);
        /// Removes the source of a deployment.
        remove_source = SourceClient::remove(NameRequest) -> deployments::view::sources::SourceList;
        /// Applies the branch of a deployment, even if its files were rolled back.
        sync_source = SourceClient::sync_now(NameRequest) -> deployments::view::sources::SourceList;
        /// Stops applying the commits of a deployment.
        pause_source = SourceClient::pause(NameRequest) -> deployments::view::sources::SourceList;
        /// Applies the commits of a deployment again.
        resume_source = SourceClient::resume(NameRequest) -> deployments::view::sources::SourceList;
        /// Connects a source to its forge.
        connect_forge = SourceClient::connect_forge(ForgeRequest)
            -> use_cases::forges::WebhookSetup;
        /// Stops accepting the webhooks of a source, and sending commit statuses.
        disconnect_forge = SourceClient::disconnect_forge(NameRequest)
            -> deployments::view::sources::SourceList;
        /// Carries out the plan of an action.
        perform_action = ReleasesClient::perform_action(ActionRequest)
            -> use_cases::actions::ActionReceipt;
        /// Approves a held commit.
        approve_commit = CommitsClient::approve(CommitRequest)
            -> deployments::view::sources::SourceList;
        /// Also notifies a receiver of successful deploys.
        subscribe_to_deploys = ReleasesClient::subscribe(NameRequest)
            -> health::view::receiver::ReceiverList;
        /// Serves the API on a public domain.
        expose_api = ExposureClient::expose(ExposeRequest)
            -> ingress::view::exposure::ExposureStatus,
            since Version::new(0, 4, 0);
        /// Stops serving the API on its public domain.
        hide_api = ExposureClient::hide(Empty) -> ingress::view::exposure::ExposureStatus;
        /// Issues a single-use link to the shared console.
        issue_link = ExposureClient::issue_link(LinkRequest)
            -> ingress::view::exposure::ConsoleLink;
        /// Turns the nodes' history of usage on or off.
        keep_history = ClusterClient::keep_history(KeepHistoryRequest)
            -> health::view::usage_history::UsageHistory;
    }
    // Calls with a single JSON response that change nothing, and therefore need no write ID.
    reads {
        /// Lists what a store holds.
        list_store = DisastersClient::list_store(VolumeStoreRequest)
            -> volumes::view::recovery::StoreListing;
        /// Returns the target and the changes of a rollback.
        plan_rollback = ReleasesClient::plan_rollback(RollbackRequest)
            -> deployments::way_back::plan::RollbackPlan;
        /// Returns the cluster and its members.
        cluster_status = ClusterClient::status(ReadRequest) -> health::view::cluster::ClusterStatus;
        /// Lists the nodes with their resources and versions.
        nodes = ClusterClient::nodes(ReadRequest) -> health::view::cluster::NodeList;
        /// Lists the shared networks.
        networks = ClusterClient::networks(ReadRequest) -> network::view::network::SharedNetworks;
        /// Runs the network checks on every node.
        check_network = ClusterClient::check_network(Empty) -> network::view::check::NetworkCheck;
        /// Returns current and upcoming problems, each with its severity.
        diagnose = ClusterClient::diagnose(ReadRequest) -> health::doctor::Diagnosis;
        /// Returns the resource usage of nodes and replicas.
        top = ClusterClient::top(ReadRequest) -> health::view::top::Top;
        /// Returns the slow requests of all nodes by path.
        slow_paths = ClusterClient::slow_paths(ReadRequest) -> ingress::view::slow_paths::SlowPaths;
        /// Lists the registries that the cluster has credentials for.
        registries = ClusterClient::registries(ReadRequest) -> images::view::registry::RegistryList;
        /// Lists the images on every node.
        images = ClusterClient::images(Empty) -> images::view::image::ImageList;
        /// Returns the layers of an image that each node lacks.
        #[doc(hidden)]
        plan_push = DeployClient::plan_push(ImagePiece) -> images::view::image_transfer::PushPlan;
        /// Predicts the effect of an apply, or of losing a node.
        plan = DeployClient::plan(PlanRequest) -> forecast::Forecast;
        /// Describes the latest update of a deployment.
        rollout = DeployClient::rollout(NameRequest)
            -> deployments::rollouts::report::RolloutReport;
        /// Returns deployments with their verdicts, replicas, routes and certificates.
        report = DeployClient::status(StatusRequest) -> status::overview::StatusReport;
        /// Lists the retained revisions of a deployment.
        history = DeployClient::history(NameRequest) -> deployments::view::history::History;
        /// Compares two revisions of a deployment.
        diff = DeployClient::diff(DiffRequest) -> deployments::view::revision_diff::RevisionDiff;
        /// Returns the images of a deployment that has rolled out.
        running_images = DeployClient::running_images(NameRequest)
            -> deployments::view::promotion::RunningImages;
        /// Compares the images of one or all deployments with their registries.
        outdated_images = DeployClient::outdated_images(NameRequest)
            -> status::image_updates::TagList;
        /// Lists the variables of a deployment.
        variables = FileClient::variables(VariablesRequest) -> status::variables::VariableList;
        /// Lists the secrets or configs of the cluster.
        files = FileClient::list(FileRequest) -> deployments::view::file::FileList;
        /// Lists the managed zones.
        dns_zones = DnsRecordsClient::list(ReadRequest) -> ingress::view::dns_records::DnsZoneList;
        /// Lists the receivers of notifications.
        receivers = NotifyClient::list(ReadRequest) -> health::view::receiver::ReceiverList;
        /// Lists the volumes of deployments.
        volumes = VolumeClient::list(ReadRequest) -> volumes::view::volume::VolumeList;
        /// Returns the backups, standby copies and transfers of volumes.
        volume_status = VolumeClient::status(StatusRequest)
            -> volumes::view::volume_copies::CopyStatus;
        /// Lists the snapshots of a deployment.
        snapshots = VolumeClient::snapshots(SnapshotRequest)
            -> volumes::view::volume_copies::SnapshotHistory;
        /// Returns the notices of a restore without beginning it.
        preview_restore = VolumeClient::preview_restore(SnapshotRequest)
            -> deployments::way_back::plan::RollbackPlan;
        /// Lists the operator tokens.
        tokens = TokenClient::list(ReadRequest) -> health::view::cluster::TokenList;
        /// Returns the caller's name and rights.
        own_rights = TokenClient::own(Empty) -> health::view::cluster::OwnRights;
        /// Returns the audit log.
        audit = AuditClient::list(AuditRequest) -> access::view::audit::AuditLog;
        /// Lists the previews of one or all deployments.
        previews = PreviewClient::list(NameRequest) -> deployments::view::previews::PreviewList;
        /// Lists the git sources of one or all deployments.
        sources = SourceClient::list(NameRequest) -> deployments::view::sources::SourceList;
        /// Lists the latest commits of a source.
        commits = CommitsClient::list(NameRequest) -> deployments::view::source_commits::CommitList;
        /// Returns the output of a commit's builds.
        build_output = CommitsClient::output(CommitRequest)
            -> deployments::view::source_commits::BuildOutput;
        /// Predicts a sync of a source.
        plan_head = CommitsClient::plan(NameRequest)
            -> deployments::view::source_commits::CommitPlan;
        /// Predicts the apply of the stored variables.
        plan_variables = ReleasesClient::plan_variables(ChangeVariablesRequest)
            -> deployments::view::changes::AppliedRevision;
        /// Predicts the update of one image.
        plan_image = ReleasesClient::plan_image(UpdateImageRequest)
            -> deployments::view::changes::AppliedRevision;
        /// Returns the effects of an action.
        plan_action = ReleasesClient::plan_action(ActionRequest) -> use_cases::actions::ActionPlan;
        /// Returns the public domain of the API.
        exposure = ExposureClient::status(ReadRequest) -> ingress::view::exposure::ExposureStatus;
        /// Returns the usage of up to a week.
        usage_history = ClusterClient::usage_history(UsageRequest)
            -> health::view::usage_history::UsageHistory;
    }
    // Calls with a stream of JSON responses.
    streams {
        /// Streams the current report, then that after each change.
        watch_reports = WatchClient::status(StatusRequest) -> status::overview::StatusReport;
        /// Streams matching audit events, including future ones.
        follow_audit = AuditClient::follow(AuditRequest) -> access::view::audit::AuditRow;
    }
    // Calls with a stream of requests and a single JSON response.
    uploads {
        /// Uploads an image to the nodes.
        upload_image = DeployClient::push_image(ImagePiece) -> images::view::image::ImagePush;
        /// Uploads an archive into a volume of the next revision.
        upload_new_volume = ImportsClient::prepare(VolumePiece) -> volumes::view::volume::VolumeRow;
        /// Uploads an archive into a volume.
        upload_volume = VolumeClient::restore(VolumePiece) -> volumes::view::volume::VolumeRow;
    }
    // Calls with a stream of requests and a stream of JSON responses.
    exchanges {
        /// Uploads layers to the nodes.
        upload_layers = DeployClient::push_layers(ImagePiece)
            -> images::view::image_transfer::ImageEvent;
        /// Uploads a build context to a node.
        upload_context = DeployClient::build_image(ImagePiece)
            -> images::view::image_transfer::ImageEvent;
    }

    // Calls of `Deploy.Get`, one for each kind.
    kinds {
        /// Lists the deployments visible to the caller.
        get_deployments = "deployments" -> status::overview::DeploymentList;
        /// Lists the replicas visible to the caller.
        get_replicas = "replicas" -> status::overview::ReplicaList;
        /// Lists the routes visible to the caller.
        get_routes = "routes" -> status::overview::RouteList;
        /// Lists the certificates visible to the caller.
        get_certs = "certs" -> ingress::view::cert::CertList;
        /// Returns a deployment with its manifests.
        get_deployment = "deployment" -> deployments::view::deployment::DeploymentDetail;
        /// Returns a replica with the reasons for its placement.
        get_replica = "replica" -> status::replica::ReplicaDetail;
        /// Returns the routes of a domain.
        get_route = "route" -> ingress::view::route::DomainDetail;
        /// Returns a network with its addresses.
        get_network = "network" -> network::view::network::NetworkDetail;
    }
    // Calls with a single protobuf response.
    messages {
        /// Creates a cluster with this daemon as its first member.
        init = ClusterClient::init(InitRequest) -> InitAnswer;
        /// Issues a join token.
        issue_join_token = ClusterClient::issue_join_token(IssueJoinTokenRequest)
            -> JoinTokenAnswer;
        /// Issues an operator token.
        issue_token = TokenClient::issue(IssueTokenRequest) -> IssueTokenAnswer;
    }
}
