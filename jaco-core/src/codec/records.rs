//! Stores the records that belong to no revision.
//!
//! Each is JSON in an entry of the cluster's files, under a key that no secret can have. The entry
//! can also hold one blob, which is then replicated, encrypted and backed up like a secret.

use super::file_keys::FileKey;
use super::payload::{DecodeError, Payload, UnknownFields, decode, encode, payloads};
use crate::cluster::bind_owners::BindOwnerRecord;
use crate::cluster::commit_log::{BuildOutputs, CommitLog};
use crate::cluster::console_logins::ConsoleLogin;
use crate::cluster::deleted::{DeletedHistory, DeletionRecord};
use crate::cluster::deploy_news::DeploySubscribers;
use crate::cluster::dns_zones::{ManagedZone, ResolvedDomains};
use crate::cluster::epoch::{DrillRecord, EpochRecord};
use crate::cluster::exposure::ApiExposure;
use crate::cluster::files::{ClusterFile, FileVersion};
use crate::cluster::floating::FloatingRecord;
use crate::cluster::generations::GenerationRecord;
use crate::cluster::host_data::HostDataRecord;
use crate::cluster::images::ImageGaps;
use crate::cluster::lineage::LineageRecord;
use crate::cluster::occupied_ports::OccupiedPorts;
use crate::cluster::per_node_losses::PerNodeLosses;
use crate::cluster::previews::PreviewRecord;
use crate::cluster::sources::SourceRecord;
use crate::cluster::state::ClusterState;
use crate::cluster::store_record::{ImportedPart, StoreRecord};
use crate::cluster::usage::HistorySetting;
use crate::manifest::spec::FileKind;

/// A record of the cluster. One that is named after a deployment is visible to its tokens.
pub(crate) trait ClusterRecord: Payload {
    const KIND: RecordKind;
}

/// Declares each `kind: type = "the kind in its key";`.
macro_rules! records {
    ($($kind:ident: $type:ty = $key:literal;)*) => {
        /// The kinds of [`ClusterRecord`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum RecordKind {
            $($kind,)*
        }

        impl RecordKind {
            const ALL: &[Self] = &[$(Self::$kind,)*];

            pub(crate) fn as_str(self) -> &'static str {
                match self {
                    $(Self::$kind => $key,)*
                }
            }

            fn check(self, entry: &ClusterFile) -> Result<(), DecodeError> {
                match self {
                    $(Self::$kind => read::<$type>(entry).map(drop),)*
                }
            }
        }

        $(impl ClusterRecord for $type {
            const KIND: RecordKind = RecordKind::$kind;
        })*
    };
}

records! {
    BindOwners: BindOwnerRecord = "bind_owners";
    BuildOutputs: BuildOutputs = "build_outputs";
    Commits: CommitLog = "commits";
    DeploySubscribers: DeploySubscribers = "deploy_subscribers";
    Deletion: DeletionRecord = "deletion";
    DeletedHistory: DeletedHistory = "deleted_history";
    DnsZone: ManagedZone = "dns_zone";
    Domains: ResolvedDomains = "domains";
    Drill: DrillRecord = "drill";
    Epoch: EpochRecord = "epoch";
    Exposure: ApiExposure = "exposure";
    Floating: FloatingRecord = "floating";
    Generations: GenerationRecord = "generations";
    History: HistorySetting = "history";
    HostData: HostDataRecord = "host_data";
    ImageGaps: ImageGaps = "image_gaps";
    Import: ImportedPart = "import";
    Lineage: LineageRecord = "lineage";
    Login: ConsoleLogin = "login";
    OccupiedPorts: OccupiedPorts = "occupied_ports";
    PerNodeLosses: PerNodeLosses = "per_node_losses";
    Preview: PreviewRecord = "preview";
    Source: SourceRecord = "source";
    Store: StoreRecord = "store";
}

payloads! {
    ApiExposure, (0, 2), "the record of the exposed API";
    DeletionRecord, (0, 3), "the record of the deletion";
    DeletedHistory, (0, 3), "the history of the deleted deployment";
    HistorySetting, (0, 2), "the setting for the history of usage";
    HostDataRecord, (0, 3), "the record of host paths and external volumes";
    LineageRecord, (0, 3), "the record of host names";
    ConsoleLogin, (0, 2), "the record of a console session";
    PreviewRecord, (0, 2), "the record of the preview";
    SourceRecord, (0, 3), "the record of the git source";
    BuildOutputs, (0, 3), "the output of builds";
    CommitLog, (0, 3), "the list of commits";
    DeploySubscribers, (0, 3), "the list of receivers of deploys";
    ManagedZone, (0, 3), "the record of a managed zone";
    ResolvedDomains, (0, 3), "the addresses of the domains";
    DrillRecord, (0, 3), "the record of the drill";
    EpochRecord, (0, 3), "the record of the epoch";
    FloatingRecord, (0, 3), "the record of a floating address";
    GenerationRecord, (0, 3), "the record of outdated volumes";
    ImageGaps, (0, 3), "the record of lacking images";
    ImportedPart, (0, 3), "a part of the restored state";
    OccupiedPorts, (0, 3), "the record of occupied ports";
    BindOwnerRecord, (0, 3), "the record of the owners in binds";
    PerNodeLosses, (0, 3), "the record of missing volumes";
    StoreRecord, (0, 3), "the record of the store";
}

impl ClusterState {
    /// Returns a record. An unreadable one counts as absent: its source is not polled, and its
    /// session is not signed in.
    pub(crate) fn record<T: ClusterRecord>(&self, name: &str) -> Option<T> {
        read(self.files.get(&key(T::KIND, name))?).ok()
    }

    /// Returns true if a record exists, readable or not.
    pub(crate) fn has_record<T: ClusterRecord>(&self, name: &str) -> bool {
        self.files.contains_key(&key(T::KIND, name))
    }

    pub(crate) fn is_unreadable<T: ClusterRecord>(&self, name: &str) -> bool {
        self.files
            .get(&key(T::KIND, name))
            .is_some_and(|entry| read::<T>(entry).is_err())
    }

    /// Returns all readable records of one kind with their names.
    pub(crate) fn records<T: ClusterRecord>(&self) -> Vec<(String, T)> {
        self.entries(T::KIND)
            .filter_map(|(name, entry)| Some((name.to_owned(), read(entry).ok()?)))
            .collect()
    }

    pub(crate) fn record_blob<T: ClusterRecord>(&self, name: &str) -> Option<&FileVersion> {
        self.files.get(&key(T::KIND, name))?.newest()
    }

    /// Creates or replaces a record, which keeps its blob.
    pub(crate) fn store_record<T: ClusterRecord>(&mut self, name: &str, record: &T) {
        let blob = self.record_blob::<T>(name).cloned();
        self.store_record_with(name, record, blob);
    }

    pub(crate) fn store_record_with<T: ClusterRecord>(
        &mut self,
        name: &str,
        record: &T,
        blob: Option<FileVersion>,
    ) {
        let entry = ClusterFile {
            // No listing asks for this kind.
            kind: FileKind::Bind,
            name: encode(record),
            versions: blob.into_iter().collect(),
        };

        self.files.insert(key(T::KIND, name), entry);
    }

    pub(crate) fn remove_record<T: ClusterRecord>(&mut self, name: &str) {
        self.files.remove(&key(T::KIND, name));
    }

    pub(crate) fn remove_records<T: ClusterRecord>(&mut self) {
        for (name, _) in self.clone().entries(T::KIND) {
            self.remove_record::<T>(name);
        }
    }

    /// Returns the kind and the name of each record that this version cannot read.
    pub(crate) fn unreadable_records(
        &self,
    ) -> impl Iterator<Item = (RecordKind, &str, DecodeError)> {
        // These are large, and only one command depends on each.
        let kinds = RecordKind::ALL
            .iter()
            .filter(|kind| !matches!(kind, RecordKind::DeletedHistory | RecordKind::BuildOutputs));

        kinds.flat_map(|&kind| {
            self.entries(kind)
                .filter_map(move |(name, entry)| Some((kind, name, kind.check(entry).err()?)))
        })
    }

    /// Removes the records of one kind that this version cannot read.
    pub(crate) fn remove_unreadable_records(&mut self, kind: RecordKind) {
        for (name, entry) in self.clone().entries(kind) {
            if kind.check(entry).is_err() {
                self.files.remove(&key(kind, name));
            }
        }
    }

    /// Returns the session that has this token.
    pub(crate) fn session_of(&self, token_hash: &str) -> Option<ConsoleLogin> {
        // This runs for each request of a session, so skip most records without decoding them.
        self.entries(RecordKind::Login)
            .filter(|(_, entry)| entry.name.contains(token_hash))
            .filter_map(|(_, entry)| read::<ConsoleLogin>(entry).ok())
            .find(|login| login.token_hash() == Some(token_hash))
    }

    fn entries(&self, kind: RecordKind) -> impl Iterator<Item = (&str, &ClusterFile)> {
        let prefix = key(kind, "");

        self.files
            .range(prefix.clone()..)
            .map_while(move |(key, entry)| Some((key.strip_prefix(&prefix)?, entry)))
    }
}

fn key(kind: RecordKind, name: &str) -> String {
    let kind = kind.as_str();

    FileKey::Record { kind, name }.to_string()
}

fn read<T: ClusterRecord>(entry: &ClusterFile) -> Result<T, DecodeError> {
    decode(&entry.name, UnknownFields::Ignore)
}
