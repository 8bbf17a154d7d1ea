use super::file_keys::FileKey;
use super::payload::{DecodeError, Payload, UnknownFields, decode, encode, payloads};
use crate::v3::cluster::bind_owners::BindOwnerRecord;
use crate::v3::cluster::commit_log::{BuildOutputs, CommitLog};
use crate::v3::cluster::console_logins::ConsoleLogin;
use crate::v3::cluster::deleted::{DeletedHistory, DeletionRecord};
use crate::v3::cluster::deploy_news::DeploySubscribers;
use crate::v3::cluster::dns_zones::{ManagedZone, ResolvedDomains};
use crate::v3::cluster::epoch::{DrillRecord, EpochRecord};
use crate::v3::cluster::exposure::ApiExposure;
use crate::v3::cluster::files::{ClusterFile, FileVersion};
use crate::v3::cluster::floating::FloatingRecord;
use crate::v3::cluster::generations::GenerationRecord;
use crate::v3::cluster::host_data::HostDataRecord;
use crate::v3::cluster::images::ImageGaps;
use crate::v3::cluster::lineage::LineageRecord;
use crate::v3::cluster::occupied_ports::OccupiedPorts;
use crate::v3::cluster::per_node_losses::PerNodeLosses;
use crate::v3::cluster::previews::PreviewRecord;
use crate::v3::cluster::sources::SourceRecord;
use crate::v3::cluster::state::ClusterState;
use crate::v3::cluster::store_record::{ImportedPart, StoreRecord};
use crate::v3::cluster::usage::HistorySetting;
use crate::v3::manifest::spec::FileKind;

pub(crate) trait ClusterRecord: Payload {
    const KIND: RecordKind;
}

macro_rules! records {
    ($($kind:ident: $type:ty = $key:literal;)*) => {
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
    pub(crate) fn record<T: ClusterRecord>(&self, name: &str) -> Option<T> {
        read(self.files.get(&key(T::KIND, name))?).ok()
    }

    pub(crate) fn has_record<T: ClusterRecord>(&self, name: &str) -> bool {
        self.files.contains_key(&key(T::KIND, name))
    }

    pub(crate) fn is_unreadable<T: ClusterRecord>(&self, name: &str) -> bool {
        self.files
            .get(&key(T::KIND, name))
            .is_some_and(|entry| read::<T>(entry).is_err())
    }

    pub(crate) fn records<T: ClusterRecord>(&self) -> Vec<(String, T)> {
        self.entries(T::KIND)
            .filter_map(|(name, entry)| Some((name.to_owned(), read(entry).ok()?)))
            .collect()
    }

    pub(crate) fn record_blob<T: ClusterRecord>(&self, name: &str) -> Option<&FileVersion> {
        self.files.get(&key(T::KIND, name))?.newest()
    }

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

    pub(crate) fn remove_unreadable_records(&mut self, kind: RecordKind) {
        for (name, entry) in self.clone().entries(kind) {
            if kind.check(entry).is_err() {
                self.files.remove(&key(kind, name));
            }
        }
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
