//! Where scheduled backups are kept: only what is whole has a name, and nothing leads elsewhere.

use std::fs;
use std::io::Read;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::{PermissionsExt, symlink};

use async_trait::async_trait;
use jaco_adapters::backup::s3::ObjectStore;
use jaco_adapters::backup::store::Directory;
use jaco_core::cluster::backup::destination::Bucket;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::{BackupStore, BackupStoreError};

use crate::store;
use crate::store::USER;

/// An archive of these pieces, the last of which may be an error.
struct Pieces(Vec<Result<Vec<u8>, String>>);

#[async_trait]
impl Archive for Pieces {
    async fn next(&mut self) -> Option<Result<Vec<u8>, String>> {
        (!self.0.is_empty()).then(|| self.0.remove(0))
    }
}

fn whole(text: &str) -> Box<dyn Archive> {
    let pieces = text.as_bytes().chunks(3).map(|piece| Ok(piece.to_vec()));
    Box::new(Pieces(pieces.collect()))
}

async fn read(store: &dyn BackupStore, name: &str) -> Result<String, BackupStoreError> {
    let mut text = String::new();
    store.get(name).await?.read_to_string(&mut text).unwrap();
    Ok(text)
}

/// What every store does.
async fn keeps_only_what_is_whole(store: &dyn BackupStore) {
    assert_eq!(store.put("a.backup", whole("first one")).await.unwrap(), 9);
    assert_eq!(read(store, "a.backup").await.unwrap(), "first one");
    store.keep("a.backup").await.unwrap();
    store.put("b.backup", whole("second")).await.unwrap();
    store.keep("b.backup").await.unwrap();
    let broken = vec![Ok(b"thi".to_vec()), Err("a member is lost".to_owned())];
    let refused = store.put("c.backup", Box::new(Pieces(broken))).await;
    assert!(
        refused
            .unwrap_err()
            .to_string()
            .contains("a member is lost")
    );
    let mut names = store.names().await.unwrap();
    names.sort();
    assert_eq!(names, ["a.backup", "b.backup"]);
    for _ in 0..2 {
        store.remove("a.backup").await.unwrap();
    }
    assert!(read(store, "a.backup").await.is_err());
    assert_eq!(store.names().await.unwrap(), ["b.backup"]);
}

#[tokio::test]
async fn a_directory_keeps_only_what_is_whole_and_shows_it_to_nobody() {
    let place = tempfile::tempdir().unwrap();
    let path = place.path().join("backups");
    let store = Directory::new(&path);
    keeps_only_what_is_whole(&store).await;
    store.put("c.backup", whole("third")).await.unwrap();
    let mut names = store.names().await.unwrap();
    names.sort();
    assert_eq!(names, ["b.backup", "c.backup.partial"]);
    store.remove("c.backup").await.unwrap();
    assert_eq!(store.names().await.unwrap(), ["b.backup"]);
    let mode = |path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(path.join("b.backup")), mode(path)), (0o600, 0o700));
}

#[tokio::test]
async fn a_directory_of_backups_follows_no_link() {
    let place = tempfile::tempdir().unwrap();
    let at = |name: &str| place.path().join(name);
    fs::create_dir(at("real")).unwrap();
    symlink(at("real"), at("link")).unwrap();
    let refused = Directory::new(at("link")).put("a", whole("x")).await;
    assert!(refused.unwrap_err().to_string().contains("not a directory"));
    let unmounted = Directory::new(at("disk/backups"))
        .put("a", whole("x"))
        .await;
    assert!(unmounted.is_err(), "it would fill the wrong disk");

    let store = Directory::new(at("real"));
    fs::write(at("victim"), "untouched").unwrap();
    for name in ["a", "a.partial"] {
        symlink(at("victim"), at("real").join(name)).unwrap();
    }
    assert!(store.names().await.unwrap().is_empty());
    assert!(store.get("a").await.is_err());
    store.put("a", whole("new")).await.unwrap();
    assert_eq!(read(&store, "a").await.unwrap(), "new");
    store.keep("a").await.unwrap();
    assert_eq!(fs::read_to_string(at("victim")).unwrap(), "untouched");
}

fn bucket(address: SocketAddr, folder: &str) -> Bucket {
    Bucket {
        name: "kept".to_owned(),
        folder: folder.to_owned(),
        region: "us-east-1".to_owned(),
        endpoint: format!("http://{address}"),
        is_virtual_host: false,
        access_key: USER.0.to_owned(),
        secret_key_sealed: String::new(),
    }
}

#[tokio::test]
async fn a_store_that_checks_signatures_keeps_only_what_is_whole() {
    let place = tempfile::tempdir().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    store::serve(listener, place.path());
    let scratch = tempfile::tempdir().unwrap();
    for folder in ["", "clusters/shop"] {
        let store = ObjectStore::new(&bucket(address, folder), USER.1, scratch.path()).unwrap();
        keeps_only_what_is_whole(&store).await;
    }
    assert_eq!(fs::read_dir(scratch.path()).unwrap().count(), 0);

    let wrong = ObjectStore::new(&bucket(address, ""), "battery-staple", scratch.path()).unwrap();
    let refused = wrong.put("a", whole("x")).await.unwrap_err().to_string();
    assert_eq!(refused, "it answers 403, SignatureDoesNotMatch");
    let nowhere = Bucket {
        name: "another".to_owned(),
        ..bucket(address, "")
    };
    let nowhere = ObjectStore::new(&nowhere, USER.1, scratch.path()).unwrap();
    let refused = nowhere.names().await.unwrap_err().to_string();
    assert_eq!(refused, "it answers 404, NoSuchBucket");
}

#[tokio::test]
async fn store_cannot_return_more_than_was_written() {
    let (place, scratch) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let bucket = bucket(listener.local_addr().unwrap(), "");
    store::serve(listener, place.path());
    let open = || ObjectStore::new(&bucket, USER.1, scratch.path()).unwrap();
    let store = open();
    store.put("a", whole("short")).await.unwrap();
    open().put("a", whole("much longer")).await.unwrap();
    let refused = read(&store, "a").await.unwrap_err().to_string();
    assert!(refused.contains("more than the 5 bytes"), "{refused}");
}
