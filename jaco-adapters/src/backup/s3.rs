//! Scheduled backups in an S3-compatible store (ADR 0019).

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use futures::stream;
use http::{Request, Response, StatusCode, header};
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt, Empty, StreamBody};
use hyper::body::{Frame, Incoming};
use jaco_core::cluster::backup::destination::Bucket as Settings;
use jaco_core::ports::backup_store::{BackupFile, BackupStore, BackupStoreError};
use jaco_core::ports::container_runtime::Archive;
use md5::{Digest, Md5};
use parking_lot::Mutex;
use rusty_s3::actions::{ListObjectsV2, ListObjectsV2Response};
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};
use tokio::io::{AsyncReadExt, AsyncSeekExt, AsyncWriteExt};

use crate::transport::web;

/// For connecting, and for an answer to a request without a body.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Bytes that have to go over the wire in a second.
const MIN_RATE: u64 = 50_000;
/// How long a signature counts. It is made for each request.
const SIGNED_FOR: Duration = Duration::from_secs(3_600);
/// Bytes of a list, or of the words for a refusal.
const MAX_TEXT_BYTES: usize = 4 << 20;
/// Pages of one list; stores return up to 1,000 objects on each.
const MAX_LIST_PAGES: usize = 1_000;
/// Bytes of all pages of one list.
const MAX_LIST_BYTES: usize = 128 << 20;
/// Bytes that are read from the disk at once.
const PIECE_BYTES: usize = 256 << 10;

/// The header with the MD5 checksum of the body. It is signed, and so its name is in lower case.
const CONTENT_MD5: &str = "content-md5";

type Body = BoxBody<Bytes, io::Error>;

/// A bucket, or a folder of one.
pub struct ObjectStore {
    bucket: Bucket,
    credentials: Credentials,
    /// Empty, or with a slash at its end.
    folder: String,
    /// Where archives are on their way.
    scratch: PathBuf,
    client: web::WebClient<Body>,
    /// The size of each archive that was written, which is the limit for reading it back.
    written: Mutex<BTreeMap<String, u64>>,
}

impl ObjectStore {
    /// `scratch` is a directory with room for a backup on its way.
    ///
    /// # Errors
    /// When the settings give no URL.
    pub fn new(
        settings: &Settings,
        secret_key: &str,
        scratch: &Path,
    ) -> Result<Self, BackupStoreError> {
        let endpoint = settings
            .url()
            .parse()
            .map_err(|_| BackupStoreError::InvalidUrl)?;
        // Certificates of stores are for names with one more part, not two.
        let is_one_part = !settings.name.contains('.');
        let style = if settings.is_virtual_host && is_one_part {
            UrlStyle::VirtualHost
        } else {
            UrlStyle::Path
        };
        let (name, region) = (settings.name.clone(), settings.region.clone());
        let bucket =
            Bucket::new(endpoint, style, name, region).map_err(|_| BackupStoreError::InvalidUrl)?;
        Ok(Self {
            bucket,
            credentials: Credentials::new(settings.access_key.clone(), secret_key),
            folder: match settings.folder.as_str() {
                "" => String::new(),
                folder => format!("{folder}/"),
            },
            scratch: scratch.to_owned(),
            client: web::client(TIMEOUT),
            written: Mutex::default(),
        })
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.folder)
    }

    /// Sends a signed request. Its URL is as good as a password for a while, and in no error.
    async fn send<'a, A: S3Action<'a>>(
        &self,
        mut action: A,
        (body, size): (Body, u64),
    ) -> Result<Response<Incoming>, BackupStoreError> {
        let url = action.sign(SIGNED_FOR);
        let request = Request::builder().method(A::METHOD.to_str());
        let mut request = request.uri(url.as_str());
        if let Some(checksum) = action.headers_mut().get(CONTENT_MD5) {
            request = request.header(CONTENT_MD5, checksum);
        }
        let request = request.header(header::CONTENT_LENGTH, size).body(body);
        let request = request.map_err(|_| BackupStoreError::InvalidUrl)?;
        let timeout = TIMEOUT + Duration::from_secs(size / MIN_RATE);
        let answer = web::timely(timeout, self.client.request(request))
            .await
            .map_err(connection_failed)?;
        let status = answer.status();
        if status.is_success() {
            return Ok(answer);
        }
        let text = text(answer).await.unwrap_or_default();
        let code = text
            .split_once("<Code>")
            .and_then(|(_, rest)| rest.split_once("</Code>"));
        let code = code.map(|(code, _)| code.to_owned());
        if status == StatusCode::NOT_FOUND && code.as_deref() != Some("NoSuchBucket") {
            return Err(BackupStoreError::NotFound);
        }
        Err(BackupStoreError::Http {
            status: status.as_u16(),
            code,
        })
    }

    /// A file that nobody else finds, and that is gone once it is closed.
    async fn spool(&self) -> io::Result<tokio::fs::File> {
        static FILES: AtomicU64 = AtomicU64::new(0);
        let number = FILES.fetch_add(1, Ordering::Relaxed);
        let path = self.scratch.join(format!("backup-{number}.partial"));
        // Of a daemon that was killed between the next two steps.
        let _ = tokio::fs::remove_file(&path).await;
        let mut options = tokio::fs::OpenOptions::new();
        let options = options.read(true).write(true).create_new(true).mode(0o600);
        let file = options.open(&path).await?;
        tokio::fs::remove_file(&path).await?;
        Ok(file)
    }
}

#[async_trait]
impl BackupStore for ObjectStore {
    async fn put(
        &self,
        name: &str,
        mut archive: Box<dyn Archive>,
    ) -> Result<u64, BackupStoreError> {
        // The store wants to know the size first.
        let mut file = self.spool().await?;
        let mut size = 0;
        let mut checksum = Md5::new();
        while let Some(piece) = archive.next().await {
            let piece = piece.map_err(io::Error::other)?;
            checksum.update(&piece);
            file.write_all(&piece).await?;
            size += piece.len() as u64;
        }
        file.flush().await?;
        file.rewind().await?;
        let key = self.key(name);
        let mut put = self.bucket.put_object(Some(&self.credentials), &key);
        // Buckets that protect objects against deletion take none without a checksum.
        let checksum = BASE64_STANDARD.encode(checksum.finalize());
        put.headers_mut().insert(CONTENT_MD5, checksum);
        self.send(put, (content(file), size)).await?;
        self.written.lock().insert(name.to_owned(), size);
        Ok(size)
    }

    async fn get(&self, name: &str) -> Result<Box<dyn BackupFile>, BackupStoreError> {
        let size = *self
            .written
            .lock()
            .get(name)
            .ok_or(BackupStoreError::NotFound)?;
        let mut received = 0;
        let key = self.key(name);
        let get = self.bucket.get_object(Some(&self.credentials), &key);
        let mut body = self.send(get, nothing()).await?.into_body();
        let mut file = self.spool().await?;
        loop {
            let frame = tokio::time::timeout(TIMEOUT, body.frame()).await;
            let Some(frame) = frame.map_err(|_| connection_failed("it breaks off"))? else {
                break;
            };
            if let Ok(piece) = frame.map_err(connection_failed)?.into_data() {
                received += piece.len() as u64;
                if received > size {
                    return Err(BackupStoreError::Oversized { written: size });
                }
                file.write_all(&piece).await?;
            }
        }
        file.flush().await?;
        file.rewind().await?;
        Ok(Box::new(file.into_std().await))
    }

    async fn keep(&self, _name: &str) -> Result<(), BackupStoreError> {
        // An object has its name from the beginning.
        Ok(())
    }

    async fn names(&self) -> Result<Vec<String>, BackupStoreError> {
        let mut names = Vec::new();
        let mut list = self.bucket.list_objects_v2(Some(&self.credentials));
        list.with_prefix(self.folder.clone());
        list.with_delimiter("/");
        let mut bytes = 0;
        for _ in 0..MAX_LIST_PAGES {
            let answer = self.send(list.clone(), nothing()).await?;
            let text = text(answer).await?;
            bytes += text.len();
            if bytes > MAX_LIST_BYTES {
                break;
            }
            let page = parse_list(&text)?;
            let keys = page.contents.iter();
            names.extend(keys.filter_map(|it| Some(it.key.strip_prefix(&self.folder)?.to_owned())));
            match page.next_continuation_token {
                Some(token) => list.with_continuation_token(token),
                None => return Ok(names),
            }
        }
        Err(BackupStoreError::ListTooLong {
            pages: MAX_LIST_PAGES,
            mebibytes: MAX_LIST_BYTES >> 20,
        })
    }

    async fn remove(&self, name: &str) -> Result<(), BackupStoreError> {
        let key = self.key(name);
        let delete = self.bucket.delete_object(Some(&self.credentials), &key);
        match self.send(delete, nothing()).await {
            Ok(_) | Err(BackupStoreError::NotFound) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

/// Parses a page of a list of objects.
fn parse_list(text: &str) -> Result<ListObjectsV2Response, BackupStoreError> {
    // Google Cloud Storage has another name for the XML namespace.
    let text = text.replace(
        "http://doc.s3.amazonaws.com/2006-03-01",
        "http://s3.amazonaws.com/doc/2006-03-01/",
    );
    ListObjectsV2::parse_response(&text)
        .map_err(|error| BackupStoreError::InvalidList(error.to_string()))
}

fn connection_failed(error: impl std::fmt::Display) -> BackupStoreError {
    BackupStoreError::Connection(error.to_string())
}

fn nothing() -> (Body, u64) {
    (Empty::new().map_err(|never| match never {}).boxed(), 0)
}

/// A file, piece by piece.
fn content(file: tokio::fs::File) -> Body {
    let pieces = stream::try_unfold(file, |mut file| async move {
        let mut piece = vec![0; PIECE_BYTES];
        let count = file.read(&mut piece).await?;
        piece.truncate(count);
        Ok((count > 0).then(|| (Frame::data(Bytes::from(piece)), file)))
    });
    BodyExt::boxed(StreamBody::new(pieces))
}

async fn text(answer: Response<Incoming>) -> Result<String, BackupStoreError> {
    let body = web::whole(answer.into_body(), TIMEOUT, MAX_TEXT_BYTES)
        .await
        .map_err(connection_failed)?;
    Ok(String::from_utf8_lossy(&body).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_of_amazon_and_google_are_read() {
        for namespace in [
            "http://s3.amazonaws.com/doc/2006-03-01/",
            "http://doc.s3.amazonaws.com/2006-03-01",
        ] {
            let text = format!(
                "<?xml version='1.0' encoding='UTF-8'?><ListBucketResult xmlns='{namespace}'>\
                 <Name>kept</Name><Prefix></Prefix><KeyCount>1</KeyCount>\
                 <MaxKeys>1000</MaxKeys><IsTruncated>false</IsTruncated>\
                 <Contents><Key>state-1</Key><LastModified>2026-12-01T10:00:00.000Z</LastModified>\
                 <ETag>&quot;0&quot;</ETag><Size>7</Size></Contents></ListBucketResult>"
            );
            let page = parse_list(&text).unwrap();
            assert_eq!(page.contents[0].key, "state-1");
        }
    }
}
