//! The contract of `RepositoryFiles`.

use std::sync::Arc;

use jaco_core::ports::volume_copies::{FileCall, FileListing, RepositoryFiles};

const PACK: &str = "shop/db/data/ab/ab12";
const PATHS: [&str; 4] = [PACK, "shop/db/config", "shop/db2/config", "blog/db/config"];

/// Runs all checks of the contract on an empty store.
pub async fn suite(files: &dyn RepositoryFiles) {
    assert_eq!(listing(files, FileCall::Folders, "").await, "");
    assert_eq!(listing(files, FileCall::List, "shop").await, "");

    for path in PATHS {
        let call = FileCall::Write(path.to_owned());
        let written = files.call(&call, b"0123456789".to_vec()).await;
        written.expect("the store is writable");
    }
    read_returns_exactly_its_range(files).await;
    write_replaces_a_file(files).await;
    listings_have_names_without_folders(files).await;
    invalid_paths_are_rejected(files).await;

    for path in PATHS.repeat(2) {
        let removed = answer(files, FileCall::Remove(path.to_owned())).await;
        assert!(removed.is_some(), "{path}");
    }
    assert_eq!(read(files, None).await, None);
    assert_eq!(listing(files, FileCall::List, "shop").await, "");
}

async fn read_returns_exactly_its_range(files: &dyn RepositoryFiles) {
    for (range, expected) in [
        (None, Some("0123456789")),
        (Some((2, 3)), Some("234")),
        (Some((8, 2)), Some("89")),
        (Some((8, 3)), None),
    ] {
        assert_eq!(read(files, range).await.as_deref(), expected, "{range:?}");
    }
}

async fn write_replaces_a_file(files: &dyn RepositoryFiles) {
    let call = FileCall::Write(PACK.to_owned());
    let written = files.call_shared(&call, Arc::new(b"new".to_vec())).await;
    written.expect("the store is writable");

    assert_eq!(read(files, None).await.as_deref(), Some("new"));
}

async fn listings_have_names_without_folders(files: &dyn RepositoryFiles) {
    for (path, expected) in [
        ("shop/db", "ab12:3 config:10"),
        ("shop/db/config", "config:10"),
    ] {
        assert_eq!(listing(files, FileCall::List, path).await, expected);
    }

    for (path, expected) in [("", "blog:0 shop:0"), ("shop/db", "data:0"), ("wiki", "")] {
        assert_eq!(listing(files, FileCall::Folders, path).await, expected);
    }
}

async fn invalid_paths_are_rejected(files: &dyn RepositoryFiles) {
    for path in ["", "blog/../shop/db/config", "shop//db/config", "shop/.db"] {
        for call in [FileCall::List, FileCall::Write, FileCall::Remove] {
            assert_eq!(answer(files, call(path.to_owned())).await, None, "{path}");
        }
    }
}

async fn read(files: &dyn RepositoryFiles, range: Option<(u64, u32)>) -> Option<String> {
    answer(files, FileCall::Read(PACK.to_owned(), range)).await
}

/// Returns the sorted entries of a listing, each as `<name>:<size>`.
async fn listing(files: &dyn RepositoryFiles, call: fn(String) -> FileCall, path: &str) -> String {
    let json = answer(files, call(path.to_owned())).await;
    let json = json.expect("the store is readable");
    let listing: FileListing = serde_json::from_str(&json).expect("a listing is JSON");

    let mut entries = Vec::from_iter(listing.iter().map(|(name, size)| format!("{name}:{size}")));
    entries.sort();
    entries.join(" ")
}

/// Returns the result of a call without data, or `None` if it fails.
async fn answer(files: &dyn RepositoryFiles, call: FileCall) -> Option<String> {
    let bytes = files.call(&call, Vec::new()).await.ok()?;
    Some(String::from_utf8(bytes).expect("the suite stores text"))
}
