//! Recognizes databases, of which two must never run on the same files.

use super::spec::ContainerSpec;
use super::storage::is_inside;
use crate::values::image_reference::Reference;

/// The last part of the repository of well-known databases and brokers.
const IMAGES: &str = "cassandra clickhouse-server cockroach couchdb elasticsearch etcd influxdb \
    kafka keydb mariadb meilisearch minio mongo mongodb mysql neo4j opensearch percona pgvector \
    postgis postgres postgresql prometheus qdrant rabbitmq redis timescaledb valkey";

/// The data directories of databases, for images that are built on theirs.
const DIRECTORIES: [&str; 6] = [
    "/data/db",
    "/var/lib/clickhouse",
    "/var/lib/mysql",
    "/var/lib/postgresql",
    "/var/lib/rabbitmq",
    "/var/opt/mssql",
];

impl ContainerSpec {
    /// Returns true if the image's name is that of a well-known database.
    pub fn is_database(&self) -> bool {
        let repository = Reference::parse(&self.image).repository;
        let name = repository.rsplit('/').next().unwrap_or_default();
        let mut written = self.mounts.iter().filter(|mount| !mount.read_only);

        IMAGES.split(' ').any(|image| image == name)
            || written.any(|mount| {
                DIRECTORIES
                    .iter()
                    .any(|directory| is_inside(&mount.target, directory))
            })
    }
}
