//! Tests of the store in a bucket: its files, and its failures.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};

use jaco_adapters::backup::s3::ObjectStore;
use jaco_core::cluster::backup::destination::Bucket;
use jaco_core::ports::volume_copies::{FileCall, RepositoryFiles};

use crate::store;
use crate::store::USER;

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
async fn bucket_keeps_files_and_names_its_refusals() {
    let place = tempfile::tempdir().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    store::serve(listener, place.path());

    let path = || "shop/config".to_owned();
    let write = FileCall::Write(path());
    let read = FileCall::Read(path(), None);
    for folder in ["", "clusters/shop"] {
        let store = ObjectStore::new(&bucket(address, folder), USER.1).unwrap();
        store.call(&write, b"first".to_vec()).await.unwrap();
        assert_eq!(store.call(&read, Vec::new()).await.unwrap(), b"first");

        store
            .call(&FileCall::Remove(path()), Vec::new())
            .await
            .unwrap();
        assert!(store.call(&read, Vec::new()).await.is_err());
    }

    let nowhere = Bucket {
        name: "another".to_owned(),
        ..bucket(address, "")
    };
    for (bucket, key, expected) in [
        (
            bucket(address, ""),
            "battery-staple",
            "403 (SignatureDoesNotMatch",
        ),
        (nowhere, USER.1, "404 (NoSuchBucket"),
    ] {
        let store = ObjectStore::new(&bucket, key).unwrap();
        let list = FileCall::List("shop".to_owned());
        let refused = store.call(&list, Vec::new()).await.unwrap_err().to_string();
        assert!(refused.contains(expected), "{refused}");
    }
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

    let store = ObjectStore::new(&bucket, USER.1).unwrap();
    let read = FileCall::Read("shop/data/config".to_owned(), None);
    let error = store.call(&read, Vec::new()).await.unwrap_err();
    assert_eq!(error.to_string(), "server returned 404");
    assert!(error.is_transient());
}
