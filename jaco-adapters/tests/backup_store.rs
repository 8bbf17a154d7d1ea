//! Tests of the backup stores: only complete archives get their final name, and symlinks are not
//! followed.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::{PermissionsExt, symlink};

use async_trait::async_trait;
use jaco_adapters::backup::s3::ObjectStore;
use jaco_adapters::backup::store::Directory;
use jaco_core::cluster::backup::destination::Bucket;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::volume_copies::{FileCall, RepositoryFiles};
use jaco_core::ports::{BackupStore, BackupStoreError};

use crate::store;
use crate::store::USER;

/// An archive made of these chunks, the last of which may be an error.
struct ChunkList(Vec<Result<Vec<u8>, String>>);

#[async_trait]
impl Archive for ChunkList {
    async fn next(&mut self) -> Option<Result<Vec<u8>, String>> {
        (!self.0.is_empty()).then(|| self.0.remove(0))
    }
}

fn archive_of(text: &str) -> Box<dyn Archive> {
    let chunks = text.as_bytes().chunks(3).map(|chunk| Ok(chunk.to_vec()));
    Box::new(ChunkList(chunks.collect()))
}

async fn read(store: &dyn BackupStore, name: &str) -> Result<String, BackupStoreError> {
    let mut text = String::new();
    store.get(name).await?.read_to_string(&mut text).unwrap();
    Ok(text)
}

/// Checks the behaviour that every store must have.
async fn publishes_only_complete_archives(store: &dyn BackupStore) {
    assert_eq!(
        store
            .put("a.backup", archive_of("first one"))
            .await
            .unwrap(),
        9
    );
    assert_eq!(read(store, "a.backup").await.unwrap(), "first one");
    store.keep("a.backup").await.unwrap();
    store.put("b.backup", archive_of("second")).await.unwrap();
    store.keep("b.backup").await.unwrap();
    let broken = vec![Ok(b"thi".to_vec()), Err("a member is lost".to_owned())];
    let refused = store.put("c.backup", Box::new(ChunkList(broken))).await;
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
async fn directory_store_publishes_complete_private_files() {
    let place = tempfile::tempdir().unwrap();
    let path = place.path().join("backups");
    let store = Directory::new(&path);
    publishes_only_complete_archives(&store).await;
    store.put("c.backup", archive_of("third")).await.unwrap();
    let mut names = store.names().await.unwrap();
    names.sort();
    assert_eq!(names, ["b.backup", "c.backup.partial"]);
    store.remove("c.backup").await.unwrap();
    assert_eq!(store.names().await.unwrap(), ["b.backup"]);
    let mode = |path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(path.join("b.backup")), mode(path)), (0o600, 0o700));
}

#[tokio::test]
async fn directory_store_does_not_follow_symlinks() {
    let place = tempfile::tempdir().unwrap();
    let at = |name: &str| place.path().join(name);
    fs::create_dir(at("real")).unwrap();
    symlink(at("real"), at("link")).unwrap();
    let refused = Directory::new(at("link")).put("a", archive_of("x")).await;
    assert!(refused.unwrap_err().to_string().contains("not a directory"));
    let unmounted = Directory::new(at("disk/backups"))
        .put("a", archive_of("x"))
        .await;
    assert!(unmounted.is_err(), "a missing parent must not be created");

    let store = Directory::new(at("real"));
    fs::write(at("victim"), "untouched").unwrap();
    for name in ["a", "a.partial"] {
        symlink(at("victim"), at("real").join(name)).unwrap();
    }
    assert!(store.names().await.unwrap().is_empty());
    assert!(store.get("a").await.is_err());
    store.put("a", archive_of("new")).await.unwrap();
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
async fn s3_store_publishes_only_complete_objects() {
    let place = tempfile::tempdir().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    store::serve(listener, place.path());
    let scratch = tempfile::tempdir().unwrap();
    for folder in ["", "clusters/shop"] {
        let store = ObjectStore::new(&bucket(address, folder), USER.1, scratch.path()).unwrap();
        publishes_only_complete_archives(&store).await;
    }
    assert_eq!(fs::read_dir(scratch.path()).unwrap().count(), 0);

    let wrong = ObjectStore::new(&bucket(address, ""), "battery-staple", scratch.path()).unwrap();
    let refused = wrong
        .put("a", archive_of("x"))
        .await
        .unwrap_err()
        .to_string();
    let expected = "server returned 403 (SignatureDoesNotMatch: The request signature ";
    assert!(refused.starts_with(expected), "{refused}");
    let nowhere = Bucket {
        name: "another".to_owned(),
        ..bucket(address, "")
    };
    let nowhere = ObjectStore::new(&nowhere, USER.1, scratch.path()).unwrap();
    let refused = nowhere.names().await.unwrap_err().to_string();
    let expected = "server returned 404 (NoSuchBucket: The specified bucket does not exist";
    assert!(refused.starts_with(expected), "{refused}");
}

#[tokio::test]
async fn not_found_from_a_proxy_is_an_outage() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let bucket = bucket(listener.local_addr().unwrap(), "");
    std::thread::spawn(move || {
        let (mut client, _) = listener.accept().unwrap();
        assert_ne!(client.read(&mut [0; 4096]).unwrap(), 0);
        client
            .write_all(b"HTTP/1.1 404 Not Found\r\nContent-Length: 8\r\n\r\nno route")
            .unwrap();
    });

    let scratch = tempfile::tempdir().unwrap();
    let store = ObjectStore::new(&bucket, USER.1, scratch.path()).unwrap();
    let read = FileCall::Read("shop/data/config".to_owned(), None);
    let error = store.call(&read, Vec::new()).await.unwrap_err();
    assert_eq!(error.to_string(), "server returned 404");
    assert!(error.is_transient());
}

#[tokio::test]
async fn store_cannot_return_more_than_was_written() {
    let (place, scratch) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let bucket = bucket(listener.local_addr().unwrap(), "");
    store::serve(listener, place.path());
    let open = || ObjectStore::new(&bucket, USER.1, scratch.path()).unwrap();
    let store = open();
    store.put("a", archive_of("short")).await.unwrap();
    open().put("a", archive_of("much longer")).await.unwrap();
    let refused = read(&store, "a").await.unwrap_err().to_string();
    assert!(refused.contains("more than the 5 bytes"), "{refused}");
}
