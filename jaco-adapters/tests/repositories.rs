//! A local directory of repositories.

use jaco_adapters::backup::repositories::RepositoryDirectory;
use jaco_testkit::contract;

#[tokio::test]
async fn repository_directory_meets_the_contract() {
    let parent = tempfile::tempdir().unwrap();
    let directory = RepositoryDirectory(parent.path().join("store"));
    contract::repository_files::suite(&directory).await;
}
