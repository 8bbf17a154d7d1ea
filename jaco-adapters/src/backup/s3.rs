//! Scheduled backups in an S3-compatible store (ADR 0019).

use std::collections::BTreeMap;
use std::fs::File;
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
use jaco_core::ports::container_runtime::Archive;
use md5::{Digest, Md5};
use parking_lot::Mutex;
use rusty_s3::actions::{ListObjectsV2, ListObjectsV2Response};
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};
use tokio::io::{AsyncReadExt, AsyncSeekExt, AsyncWriteExt};

use super::store::Store;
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

/// What is said of an archive that is not there.
const NOT_FOUND: &str = "there is no such file";
const NO_URL: &str = "its address is not a URL";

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
    pub fn new(settings: &Settings, secret_key: &str, scratch: &Path) -> Result<Self, String> {
        let endpoint = settings.url().parse().map_err(|_| NO_URL)?;
        // Certificates of stores are for names with one more part, not two.
        let is_one_part = !settings.name.contains('.');
        let style = match settings.is_virtual_host && is_one_part {
            true => UrlStyle::VirtualHost,
            false => UrlStyle::Path,
        };
        let (name, region) = (settings.name.clone(), settings.region.clone());
        let bucket = Bucket::new(endpoint, style, name, region).map_err(|_| NO_URL)?;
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
    ) -> Result<Response<Incoming>, String> {
        let url = action.sign(SIGNED_FOR);
        let request = Request::builder().method(A::METHOD.to_str());
        let mut request = request.uri(url.as_str());
        if let Some(checksum) = action.headers_mut().get(CONTENT_MD5) {
            request = request.header(CONTENT_MD5, checksum);
        }
        let request = request.header(header::CONTENT_LENGTH, size).body(body);
        let request = request.map_err(|_| NO_URL)?;
        let timeout = TIMEOUT + Duration::from_secs(size / MIN_RATE);
        let answer = web::timely(timeout, self.client.request(request))
            .await
            .map_err(|error| error.to_string())?;
        let status = answer.status();
        if status.is_success() {
            return Ok(answer);
        }
        let text = text(answer).await.unwrap_or_default();
        let code = text
            .split_once("<Code>")
            .and_then(|(_, rest)| rest.split_once("</Code>"));
        Err(match (code, status) {
            (_, StatusCode::NOT_FOUND) if !text.contains("NoSuchBucket") => NOT_FOUND.to_owned(),
            (Some((code, _)), _) => format!("it answers {}, {code}", status.as_u16()),
            (None, _) => format!("it answers {}", status.as_u16()),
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
impl Store for ObjectStore {
    async fn put(&self, name: &str, mut archive: Box<dyn Archive>) -> Result<u64, String> {
        let words = |error: io::Error| error.to_string();
        // The store wants to know the size first.
        let mut file = self.spool().await.map_err(words)?;
        let mut size = 0;
        let mut checksum = Md5::new();
        while let Some(piece) = archive.next().await {
            let piece = piece?;
            checksum.update(&piece);
            file.write_all(&piece).await.map_err(words)?;
            size += piece.len() as u64;
        }
        file.flush().await.map_err(words)?;
        file.rewind().await.map_err(words)?;
        let key = self.key(name);
        let mut put = self.bucket.put_object(Some(&self.credentials), &key);
        // Buckets that protect objects against deletion take none without a checksum.
        let checksum = BASE64_STANDARD.encode(checksum.finalize());
        put.headers_mut().insert(CONTENT_MD5, checksum);
        self.send(put, (content(file), size)).await?;
        self.written.lock().insert(name.to_owned(), size);
        Ok(size)
    }

    async fn get(&self, name: &str) -> Result<File, String> {
        let size = *self.written.lock().get(name).ok_or(NOT_FOUND)?;
        let mut received = 0;
        let key = self.key(name);
        let get = self.bucket.get_object(Some(&self.credentials), &key);
        let mut body = self.send(get, nothing()).await?.into_body();
        let words = |error: io::Error| error.to_string();
        let mut file = self.spool().await.map_err(words)?;
        loop {
            let frame = tokio::time::timeout(TIMEOUT, body.frame()).await;
            let Some(frame) = frame.map_err(|_| "it breaks off".to_owned())? else {
                break;
            };
            if let Ok(piece) = frame.map_err(|error| error.to_string())?.into_data() {
                received += piece.len() as u64;
                if received > size {
                    return Err(format!(
                        "it returns more than the {size} bytes that were written"
                    ));
                }
                file.write_all(&piece).await.map_err(words)?;
            }
        }
        file.flush().await.map_err(words)?;
        file.rewind().await.map_err(words)?;
        Ok(file.into_std().await)
    }

    async fn keep(&self, _name: &str) -> Result<(), String> {
        // An object has its name from the beginning.
        Ok(())
    }

    async fn names(&self) -> Result<Vec<String>, String> {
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
        Err(format!(
            "its list exceeds {MAX_LIST_PAGES} pages or {} MiB",
            MAX_LIST_BYTES >> 20
        ))
    }

    async fn remove(&self, name: &str) -> Result<(), String> {
        let key = self.key(name);
        let delete = self.bucket.delete_object(Some(&self.credentials), &key);
        match self.send(delete, nothing()).await {
            Err(reason) if reason != NOT_FOUND => Err(reason),
            _ => Ok(()),
        }
    }
}

/// Parses a page of a list of objects.
fn parse_list(text: &str) -> Result<ListObjectsV2Response, String> {
    // Google Cloud Storage has another name for the XML namespace.
    let text = text.replace(
        "http://doc.s3.amazonaws.com/2006-03-01",
        "http://s3.amazonaws.com/doc/2006-03-01/",
    );
    ListObjectsV2::parse_response(&text)
        .map_err(|error| format!("its list cannot be read: {error}"))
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

async fn text(answer: Response<Incoming>) -> Result<String, String> {
    let body = web::whole(answer.into_body(), TIMEOUT, MAX_TEXT_BYTES)
        .await
        .map_err(|error| error.to_string())?;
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
