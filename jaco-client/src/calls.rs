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
        join = ClusterClient::join(JoinRequest) -> view::receipt::NodeJoined;
        /// Creates a shared network.
        create_network = ClusterClient::create_network(NameRequest)
            -> view::receipt::NetworkCreated;
        /// Removes an unused shared network.
        remove_network = ClusterClient::remove_network(NameRequest)
            -> view::receipt::NetworkRemoved;
        /// Stores the credential of a registry.
        log_in_to_registry = ClusterClient::log_in_to_registry(RegistryLogin)
            -> view::receipt::RegistryLoggedIn;
        /// Removes the credential of a registry.
        log_out_of_registry = ClusterClient::log_out_of_registry(NameRequest)
            -> view::receipt::RegistryLoggedOut;
        /// Creates or replaces the backup schedule.
        schedule_backups = ClusterClient::schedule_backups(ScheduleBackupsRequest)
            -> view::receipt::BackupScheduleSet;
        /// Removes the backup schedule.
        end_backup_schedule = ClusterClient::end_backup_schedule(Empty)
            -> view::receipt::BackupScheduleRemoved;
        /// Removes unused images now.
        prune_images = ClusterClient::prune_images(Empty) -> view::image::ImageList;
        /// Starts or cancels the drain of a node.
        drain_node = ClusterClient::drain_node(DrainNodeRequest) -> view::receipt::NodeDraining;
        /// Sets or removes labels of a node.
        label_node = ClusterClient::label_node(LabelNodeRequest) -> view::receipt::NodeLabels;
        /// Removes a node from the cluster.
        remove_node = ClusterClient::remove_node(RemoveNodeRequest) -> view::receipt::NodeRemoved;
        /// Starts the rotation of cluster keys.
        rotate_keys = ClusterClient::rotate_keys(RotateKeysRequest)
            -> view::receipt::RotationsStarted;
        /// Validates and commits manifests.
        apply = DeployClient::apply(ApplyRequest) -> view::changes::AppliedRevision,
            since Version::new(0, 4, 0);
        /// Sets and removes variables of a deployment.
        change_variables = FileClient::change_variables(ChangeVariablesRequest)
            -> view::variables::VariableList;
        /// Stops and deletes a deployment.
        delete = DeployClient::delete(NameRequest) -> view::receipt::DeploymentDeleting;
        /// Returns to an earlier revision or release, with or without its data.
        rollback = DeployClient::rollback(RollbackRequest) -> view::changes::AppliedRevision,
            since Version::new(0, 4, 0);
        /// Applies the stored variables to the current release.
        apply_variables = ReleasesClient::apply_variables(ChangeVariablesRequest)
            -> view::changes::AppliedRevision;
        /// Changes one image of the current release.
        update_image = ReleasesClient::update_image(UpdateImageRequest)
            -> view::changes::AppliedRevision;
        /// Brings back a deployment that was deleted in the last week.
        undelete = ReleasesClient::undelete(NameRequest) -> view::changes::AppliedRevision;
        /// Promotes the canaries of a deployment.
        promote_rollout = DeployClient::promote_rollout(PromoteRequest)
            -> view::changes::AppliedRevision,
            since Version::new(0, 4, 0);
        /// Drops the recorded nodes of a path of the host, or of an external volume.
        forget_host_data = HostDataClient::forget(VolumeRequest)
            -> view::receipt::HostDataForgotten;
        /// Takes all deployments from a store, and begins to restore their volumes.
        restore_cluster = DisastersClient::restore(ClusterRestoreRequest)
            -> view::recovery::ClusterRestore;
        /// Continues a lost or outdated volume with the data that a node has.
        adopt_volume = DisastersClient::adopt_volume(VolumeRequest) -> view::volume::VolumeRow;
        /// Gives up this node's side of a fork.
        leave_fork = DisastersClient::leave(Empty) -> view::recovery::ForkLeft;
        /// Stops the update in progress, and returns to the last healthy revision.
        abort_rollout = DeployClient::abort_rollout(NameRequest) -> view::changes::AppliedRevision;
        /// Keeps the address records of a zone on the nodes that serve.
        manage_zone = DnsRecordsClient::manage(ManageZoneRequest) -> view::dns_records::DnsZoneList;
        /// Stops changing the records of a zone.
        unmanage_zone = DnsRecordsClient::unmanage(NameRequest) -> view::dns_records::DnsZoneList;
        /// Takes over the address records of a name.
        adopt_dns_name = DnsRecordsClient::adopt(AdoptNameRequest)
            -> view::dns_records::DnsZoneList;
        /// Stops changing the records of a name.
        release_dns_name = DnsRecordsClient::release(NameRequest) -> view::dns_records::DnsZoneList;
        /// Orders a certificate now.
        renew_certificate = DeployClient::renew_certificate(RenewCertificateRequest)
            -> view::receipt::CertificateOrdering;
        /// Stores a certificate and its key.
        import_certificate = DeployClient::import_certificate(ImportCertificateRequest)
            -> view::receipt::CertificateImported;
        /// Removes an imported certificate.
        remove_certificate = DeployClient::remove_certificate(NameRequest)
            -> view::receipt::CertificateRemoved;
        /// Changes the replica count of one or more services.
        scale = DeployClient::scale(ScaleRequest) -> view::changes::AppliedRevision,
            since Version::new(0, 4, 0);
        /// Replaces replicas with new ones, or restarts their containers in place.
        restart = DeployClient::restart(RestartRequest) -> view::changes::AppliedRevision,
            since Version::new(0, 4, 0);
        /// Starts or ends the maintenance of a deployment's routes.
        maintenance = DeployClient::maintenance(MaintenanceRequest)
            -> view::receipt::MaintenanceSet;
        /// Starts a run of a scheduled service.
        run_now = DeployClient::run_now(RunRequest) -> view::receipt::RunStarted;
        /// Sets a secret or config.
        set_file = FileClient::set(SetFileRequest) -> view::receipt::FileStored;
        /// Removes an unused secret or config.
        remove_file = FileClient::remove(FileRequest) -> view::receipt::FileRemoved;
        /// Adds a notification receiver.
        add_receiver = NotifyClient::add(ReceiverRequest) -> view::receipt::ReceiverAdded;
        /// Removes a notification receiver.
        remove_receiver = NotifyClient::remove(NameRequest) -> view::receipt::ReceiverRemoved;
        /// Sends a test message to one or all receivers.
        test_receivers = NotifyClient::test(NameRequest) -> view::receiver::ReceiverTests;
        /// Removes an unused volume.
        remove_volume = VolumeClient::remove(VolumeRequest) -> view::receipt::VolumeRemoved;
        /// Sets the store for backups of volumes.
        set_volume_store = VolumeClient::set_store(VolumeStoreRequest)
            -> view::volume_copies::StoreReceipt;
        /// Begins a backup of volumes.
        snapshot = VolumeClient::snapshot(VolumeRequest) -> view::volume_copies::CopyStatus;
        /// Begins to restore a volume from the store.
        restore_snapshot = VolumeClient::restore_snapshot(SnapshotRequest)
            -> view::volume_copies::CopyStatus;
        /// Begins to restore a deployment from the store.
        restore_deployment = VolumeClient::restore_deployment(SnapshotRequest)
            -> view::volume_copies::CopyStatus;
        /// Begins to move a volume.
        move_volume = VolumeClient::move_to(VolumeRequest) -> view::volume_copies::CopyStatus;
        /// Begins to promote a standby copy.
        promote_volume = VolumeClient::promote(VolumeRequest) -> view::volume_copies::CopyStatus;
        /// Abandons the transfer of a volume.
        cancel_transfer = VolumeClient::cancel(VolumeRequest) -> view::volume_copies::CopyStatus;
        /// Revokes an operator token.
        revoke_token = TokenClient::revoke(RevokeTokenRequest) -> view::receipt::TokenRevoked;
        /// Creates or updates a rehearsal.
        rehearse = PreviewClient::rehearse(RehearseRequest) -> view::changes::AppliedRevision;
        /// Sets the git branch that a deployment follows.
        add_source = SourceClient::add(SourceRequest) -> view::sources::SourceList,
            since Version::new(0, 4, 0);
        /// Removes the source of a deployment.
        remove_source = SourceClient::remove(NameRequest) -> view::sources::SourceList;
        /// Applies the branch of a deployment, even if its files were rolled back.
        sync_source = SourceClient::sync_now(NameRequest) -> view::sources::SourceList;
        /// Stops applying the commits of a deployment.
        pause_source = SourceClient::pause(NameRequest) -> view::sources::SourceList;
        /// Applies the commits of a deployment again.
        resume_source = SourceClient::resume(NameRequest) -> view::sources::SourceList;
        /// Approves a held commit.
        approve_commit = CommitsClient::approve(CommitRequest) -> view::sources::SourceList;
        /// Also notifies a receiver of successful deploys.
        subscribe_to_deploys = ReleasesClient::subscribe(NameRequest)
            -> view::receiver::ReceiverList;
        /// Serves the API on a public domain.
        expose_api = ExposureClient::expose(ExposeRequest) -> view::exposure::ExposureStatus;
        /// Stops serving the API on its public domain.
        hide_api = ExposureClient::hide(Empty) -> view::exposure::ExposureStatus;
        /// Issues a single-use link to the shared console.
        issue_link = ExposureClient::issue_link(LinkRequest) -> view::exposure::ConsoleLink;
        /// Turns the nodes' history of usage on or off.
        keep_history = ClusterClient::keep_history(KeepHistoryRequest)
            -> view::usage_history::UsageHistory;
    }
    // Calls with a single JSON response that change nothing, and therefore need no write ID.
    reads {
        /// Lists what a store holds.
        list_store = DisastersClient::list_store(VolumeStoreRequest)
            -> view::recovery::StoreListing;
        /// Returns the target and the changes of a rollback.
        plan_rollback = ReleasesClient::plan_rollback(RollbackRequest)
            -> view::rollback::RollbackPlan;
        /// Returns the cluster and its members.
        cluster_status = ClusterClient::status(ReadRequest) -> view::cluster::ClusterStatus;
        /// Lists the nodes with their resources and versions.
        nodes = ClusterClient::nodes(ReadRequest) -> view::cluster::NodeList;
        /// Lists the shared networks.
        networks = ClusterClient::networks(ReadRequest) -> view::network::SharedNetworks;
        /// Runs the network checks on every node.
        check_network = ClusterClient::check_network(Empty) -> view::check::NetworkCheck;
        /// Returns current and upcoming problems, each with its severity.
        diagnose = ClusterClient::diagnose(ReadRequest) -> view::doctor::Diagnosis;
        /// Returns the resource usage of nodes and replicas.
        top = ClusterClient::top(ReadRequest) -> view::top::Top;
        /// Returns the slow requests of all nodes by path.
        slow_paths = ClusterClient::slow_paths(ReadRequest) -> view::slow_paths::SlowPaths;
        /// Lists the registries that the cluster has credentials for.
        registries = ClusterClient::registries(ReadRequest) -> view::registry::RegistryList;
        /// Returns the backup schedule.
        backup_schedule = ClusterClient::backup_schedule(ReadRequest)
            -> view::backup::ScheduledBackups;
        /// Lists the images on every node.
        images = ClusterClient::images(Empty) -> view::image::ImageList;
        /// Returns the layers of an image that each node lacks.
        #[doc(hidden)]
        plan_push = DeployClient::plan_push(ImagePiece) -> view::image_transfer::PushPlan;
        /// Predicts the effect of an apply, or of losing a node.
        plan = DeployClient::plan(PlanRequest) -> scheduler::forecast::Forecast;
        /// Describes the latest update of a deployment.
        rollout = DeployClient::rollout(NameRequest) -> view::rollout::RolloutReport;
        /// Returns deployments with their verdicts, replicas, routes and certificates.
        report = DeployClient::status(StatusRequest) -> view::status::StatusReport;
        /// Lists the retained revisions of a deployment.
        history = DeployClient::history(NameRequest) -> view::history::History;
        /// Compares two revisions of a deployment.
        diff = DeployClient::diff(DiffRequest) -> view::revision_diff::RevisionDiff;
        /// Returns the images of a deployment that has rolled out.
        running_images = DeployClient::running_images(NameRequest)
            -> view::promotion::RunningImages;
        /// Compares the images of one or all deployments with their registries.
        outdated_images = DeployClient::outdated_images(NameRequest)
            -> view::image_updates::TagList;
        /// Lists the variables of a deployment.
        variables = FileClient::variables(VariablesRequest) -> view::variables::VariableList;
        /// Lists the secrets or configs of the cluster.
        files = FileClient::list(FileRequest) -> view::file::FileList;
        /// Lists the managed zones.
        dns_zones = DnsRecordsClient::list(ReadRequest) -> view::dns_records::DnsZoneList;
        /// Lists the receivers of notifications.
        receivers = NotifyClient::list(ReadRequest) -> view::receiver::ReceiverList;
        /// Lists the volumes of deployments.
        volumes = VolumeClient::list(ReadRequest) -> view::volume::VolumeList;
        /// Returns the backups, standby copies and transfers of volumes.
        volume_status = VolumeClient::status(StatusRequest) -> view::volume_copies::CopyStatus;
        /// Lists the snapshots of a deployment.
        snapshots = VolumeClient::snapshots(SnapshotRequest)
            -> view::volume_copies::SnapshotHistory;
        /// Returns the notices of a restore without beginning it.
        preview_restore = VolumeClient::preview_restore(SnapshotRequest)
            -> view::volume_copies::CopyStatus;
        /// Lists the operator tokens.
        tokens = TokenClient::list(ReadRequest) -> view::cluster::TokenList;
        /// Returns the caller's name and rights.
        own_rights = TokenClient::own(Empty) -> view::cluster::OwnRights;
        /// Returns the audit log.
        audit = AuditClient::list(AuditRequest) -> view::audit::AuditLog;
        /// Lists the previews of one or all deployments.
        previews = PreviewClient::list(NameRequest) -> view::previews::PreviewList;
        /// Lists the git sources of one or all deployments.
        sources = SourceClient::list(NameRequest) -> view::sources::SourceList;
        /// Lists the latest commits of a source.
        commits = CommitsClient::list(NameRequest) -> view::source_commits::CommitList;
        /// Returns the output of a commit's builds.
        build_output = CommitsClient::output(CommitRequest) -> view::source_commits::BuildOutput;
        /// Predicts a sync of a source.
        plan_head = CommitsClient::plan(NameRequest) -> view::source_commits::CommitPlan;
        /// Predicts the apply of the stored variables.
        plan_variables = ReleasesClient::plan_variables(ChangeVariablesRequest)
            -> view::changes::AppliedRevision;
        /// Predicts the update of one image.
        plan_image = ReleasesClient::plan_image(UpdateImageRequest)
            -> view::changes::AppliedRevision;
        /// Returns the public domain of the API.
        exposure = ExposureClient::status(ReadRequest) -> view::exposure::ExposureStatus;
        /// Returns the usage of up to a week.
        usage_history = ClusterClient::usage_history(UsageRequest)
            -> view::usage_history::UsageHistory;
    }
    // Calls with a stream of JSON responses.
    streams {
        /// Streams the current report, then that after each change.
        watch_reports = WatchClient::status(StatusRequest) -> view::status::StatusReport;
        /// Streams matching audit events, including future ones.
        follow_audit = AuditClient::follow(AuditRequest) -> view::audit::AuditRow;
    }
    // Calls with a stream of requests and a single JSON response.
    uploads {
        /// Uploads an image to the nodes.
        upload_image = DeployClient::push_image(ImagePiece) -> view::image::ImagePush;
        /// Uploads an archive into a volume of the next revision.
        upload_new_volume = ImportsClient::prepare(VolumePiece) -> view::volume::VolumeRow;
        /// Uploads an archive into a volume.
        upload_volume = VolumeClient::restore(VolumePiece) -> view::volume::VolumeRow;
    }
    // Calls with a stream of requests and a stream of JSON responses.
    exchanges {
        /// Uploads layers to the nodes.
        upload_layers = DeployClient::push_layers(ImagePiece) -> view::image_transfer::ImageEvent;
        /// Uploads a build context to a node.
        upload_context = DeployClient::build_image(ImagePiece) -> view::image_transfer::ImageEvent;
    }

    // Calls of `Deploy.Get`, one for each kind.
    kinds {
        /// Lists the deployments visible to the caller.
        get_deployments = "deployments" -> view::status::DeploymentList;
        /// Lists the replicas visible to the caller.
        get_replicas = "replicas" -> view::status::ReplicaList;
        /// Lists the routes visible to the caller.
        get_routes = "routes" -> view::status::RouteList;
        /// Lists the certificates visible to the caller.
        get_certs = "certs" -> view::cert::CertList;
        /// Returns a deployment with its manifests.
        get_deployment = "deployment" -> view::deployment::DeploymentDetail;
        /// Returns a replica with the reasons for its placement.
        get_replica = "replica" -> view::replica::ReplicaDetail;
        /// Returns the routes of a domain.
        get_route = "route" -> view::route::DomainDetail;
        /// Returns a network with its addresses.
        get_network = "network" -> view::network::NetworkDetail;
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
