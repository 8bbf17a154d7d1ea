//! An S3-compatible store that verifies signatures, for tests of backup clients.

use std::fs;
use std::net::TcpListener;
use std::path::Path;

use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use s3s::access::S3Access;
use s3s::auth::SimpleAuth;
use s3s::dto::PutObjectInput;
use s3s::service::S3ServiceBuilder;
use s3s::{S3Request, S3Result, s3_error};
use s3s_fs::FileSystem;
use tokio::runtime::Runtime;

/// The access key and the secret key of the store's only user.
pub const USER: (&str, &str) = ("backup-user", "correct-horse");

/// Rejects uploads without a checksum, as a bucket with Object Lock does.
struct ObjectLock;

#[async_trait::async_trait]
impl S3Access for ObjectLock {
    async fn put_object(&self, request: &mut S3Request<PutObjectInput>) -> S3Result<()> {
        let checksum = request.input.content_md5.as_ref();
        checksum.map(drop).ok_or_else(|| s3_error!(InvalidRequest))
    }
}

/// Serves a bucket `kept`, whose objects are files under `root/kept`.
pub fn serve(listener: TcpListener, root: &Path) {
    fs::create_dir_all(root.join("kept")).unwrap();
    let mut service = S3ServiceBuilder::new(FileSystem::new(root).unwrap());
    service.set_auth(SimpleAuth::from_single(USER.0, USER.1));
    service.set_access(ObjectLock);
    let service = service.build();
    listener.set_nonblocking(true).unwrap();
    let serve = async move {
        let listener = tokio::net::TcpListener::from_std(listener).unwrap();
        loop {
            let (socket, _) = listener.accept().await.unwrap();
            let server = http1::Builder::new();
            tokio::spawn(server.serve_connection(TokioIo::new(socket), service.clone()));
        }
    };
    std::thread::spawn(|| Runtime::new().unwrap().block_on(serve));
}
