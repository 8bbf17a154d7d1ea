//! Keeps the files of a store in an S3-compatible store (ADR 0019).

use std::io;
use std::time::Duration;

use async_trait::async_trait;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use http::{Request, Response, StatusCode, header};
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt, Empty, Full};
use hyper::body::Incoming;
use jaco_core::cluster::backup::destination::Bucket as Settings;
use jaco_core::ports::backup_store::BackupStoreError;
use jaco_core::ports::volume_copies::{FileCall, FileListing, MAX_FILE_BYTES, RepositoryFiles};
use md5::{Digest, Md5};
use rusty_s3::actions::{ListObjectsV2, ListObjectsV2Response};
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};

use crate::transport::web;
use crate::transport::xml::XmlElement;

/// Timeout for connecting, and for a request without a body.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Minimum upload rate in bytes per second, used to extend the timeout for large bodies.
const MIN_RATE: u64 = 50_000;
/// Validity period of a presigned URL. Each request gets a new one.
const URL_VALIDITY: Duration = Duration::from_secs(3_600);
/// Maximum size of a listing page or an error body, in bytes.
const MAX_TEXT_BYTES: usize = 4 << 20;
/// Maximum number of pages in a listing. Stores return up to 1,000 objects per page.
const MAX_LIST_PAGES: usize = 1_000;
/// Maximum total size of a listing, in bytes.
const MAX_LIST_BYTES: usize = 128 << 20;

/// Header with the MD5 checksum of the body. The name is in lower case because the header is
/// signed.
const CONTENT_MD5: &str = "content-md5";

const NAMESPACE: &str = "http://s3.amazonaws.com/doc/2006-03-01/";
const RANGE: &str = "range";
const BUCKET_REGION: &str = "x-amz-bucket-region";
/// Maximum length of a server's explanation, in characters.
const MAX_EXPLANATION: usize = 200;

type Body = BoxBody<Bytes, io::Error>;

/// A backup store in a bucket, or in a folder of a bucket.
pub struct ObjectStore {
    bucket: Bucket,
    credentials: Credentials,
    /// Key prefix, which is either empty or ends with a slash.
    folder: String,
    client: web::WebClient<Body>,
}

impl ObjectStore {
    /// Creates a store.
    ///
    /// # Errors
    ///
    /// Fails if the settings do not form a valid URL.
    pub fn new(settings: &Settings, secret_key: &str) -> Result<Self, BackupStoreError> {
        let endpoint = settings
            .url()
            .parse()
            .map_err(|_| BackupStoreError::InvalidUrl)?;
        // Wildcard certificates cover only one label, so a bucket name with dots needs path-style
        // URLs.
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
            client: web::client(TIMEOUT),
        })
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.folder)
    }

    /// Sends a signed request. The URL is a temporary credential and must never appear in an error.
    async fn send<'a, A: S3Action<'a>>(
        &self,
        mut action: A,
        (body, size): (Body, u64),
    ) -> Result<Response<Incoming>, BackupStoreError> {
        let url = action.sign(URL_VALIDITY);
        let request = Request::builder().method(A::METHOD.to_str());
        let mut request = request.uri(url.as_str());
        for name in [CONTENT_MD5, RANGE] {
            if let Some(value) = action.headers_mut().get(name) {
                request = request.header(name, value);
            }
        }
        let request = request.header(header::CONTENT_LENGTH, size).body(body);
        let request = request.map_err(|_| BackupStoreError::InvalidUrl)?;
        let timeout = TIMEOUT + Duration::from_secs(size / MIN_RATE);
        let answer = web::with_timeout(timeout, self.client.request(request))
            .await
            .map_err(connection_failed)?;
        let status = answer.status();
        if status.is_success() {
            return Ok(answer);
        }
        let region = answer.headers().get(BUCKET_REGION);
        let region = region
            .and_then(|value| value.to_str().ok())
            .map(str::to_owned);
        let region = region.filter(|region| region != self.bucket.region());

        let text = text(answer).await.unwrap_or_default();
        if status == StatusCode::NOT_FOUND && is_missing_object(&text) {
            return Err(BackupStoreError::NotFound);
        }
        Err(BackupStoreError::Http {
            status: status.as_u16(),
            code: explanation(&text, region.as_deref()),
        })
    }

    /// Returns the keys that start with `prefix`. With `is_shallow`, those in folders below it are
    /// left out, and the folders are returned instead.
    async fn list(
        &self,
        prefix: &str,
        is_shallow: bool,
    ) -> Result<(FileListing, Vec<String>), BackupStoreError> {
        let (mut files, mut folders) = (Vec::new(), Vec::new());
        let mut list = self.bucket.list_objects_v2(Some(&self.credentials));
        list.with_prefix(prefix);
        if is_shallow {
            list.with_delimiter("/");
        }
        let mut bytes = 0;
        for _ in 0..MAX_LIST_PAGES {
            let answer = self.send(list.clone(), empty_body()).await?;
            let text = text(answer).await?;
            bytes += text.len();
            if bytes > MAX_LIST_BYTES {
                break;
            }
            let page = parse_list(&text)?;
            files.extend(
                page.contents
                    .into_iter()
                    .map(|it| (it.key, it.size.unwrap_or_default())),
            );
            folders.extend(page.common_prefixes.into_iter().map(|it| it.prefix));
            match page.next_continuation_token {
                Some(token) => list.with_continuation_token(token),
                None => return Ok((files, folders)),
            }
        }
        Err(BackupStoreError::ListTooLong {
            pages: MAX_LIST_PAGES,
            mebibytes: MAX_LIST_BYTES >> 20,
        })
    }

    async fn read(&self, key: &str, range: Option<(u64, u32)>) -> Result<Bytes, BackupStoreError> {
        let mut get = self.bucket.get_object(Some(&self.credentials), key);
        if let Some((offset, length)) = range {
            let last = (offset + u64::from(length)).saturating_sub(1);
            get.headers_mut()
                .insert(RANGE, format!("bytes={offset}-{last}"));
        }
        let limit = range.map_or(MAX_FILE_BYTES, |(_, length)| length as usize);
        let timeout = TIMEOUT + Duration::from_secs(limit as u64 / MIN_RATE);
        let body = self.send(get, empty_body()).await?.into_body();
        (web::read_body(body, timeout, limit).await).map_err(connection_failed)
    }
}

#[async_trait]
impl RepositoryFiles for ObjectStore {
    async fn call(&self, call: &FileCall, data: Vec<u8>) -> Result<Vec<u8>, BackupStoreError> {
        let path = call.path().ok_or(BackupStoreError::InvalidUrl)?;
        let key = self.key(path);
        let listing: FileListing = match call {
            FileCall::Read(_, range) => return Ok(self.read(&key, *range).await?.into()),
            FileCall::Remove(_) => {
                let delete = self.bucket.delete_object(Some(&self.credentials), &key);
                return match self.send(delete, empty_body()).await {
                    Ok(_) | Err(BackupStoreError::NotFound) => Ok(Vec::new()),
                    Err(error) => Err(error),
                };
            }
            FileCall::Write(_) => {
                let mut put = self.bucket.put_object(Some(&self.credentials), &key);
                let checksum = BASE64_STANDARD.encode(Md5::digest(&data));
                put.headers_mut().insert(CONTENT_MD5, checksum);
                let size = data.len() as u64;
                let body = Full::from(data).map_err(|never| match never {}).boxed();
                return self.send(put, (body, size)).await.map(|_| Vec::new());
            }
            FileCall::List(_) => self.list(&key, false).await?.0,
            FileCall::Folders(_) => {
                let prefix = if path.is_empty() { key } else { key + "/" };
                let (_, folders) = self.list(&prefix, true).await?;
                let names = folders.iter().filter_map(|it| it.rsplit('/').nth(1));
                names.map(|name| (name.to_owned(), 0)).collect()
            }
        };
        Ok(serde_json::to_vec(&listing).map_err(io::Error::from)?)
    }
}

/// Returns true if the body of a 404 is about the object. One without a code is from a proxy, and
/// proves nothing.
fn is_missing_object(xml: &str) -> bool {
    let root = XmlElement::parse(xml);
    let code = root.as_ref().and_then(|root| root.text_of("Code"));

    code.is_some_and(|code| code != "NoSuchBucket")
}

/// Returns the code of an error with its message, which distinguishes a wrong clock from a wrong
/// key. `region` is that of the bucket, if it is not the configured one.
fn explanation(xml: &str, region: Option<&str>) -> Option<String> {
    let root = XmlElement::parse(xml);
    let code = root.as_ref().and_then(|root| root.text_of("Code"));
    let message = root.as_ref().and_then(|root| root.text_of("Message"));

    // Some servers quote the request, whose signature is a credential.
    let message = message.filter(|message| !message.contains("X-Amz-Signature="));
    let parts: Vec<&str> = code.into_iter().chain(message).collect();

    let text = parts.join(": ");
    let text = text.chars().filter(|letter| !letter.is_control());
    let mut text: String = text.take(MAX_EXPLANATION).collect();
    if let Some(region) = region {
        text += &format!("; pass --region {region:.40}");
    }
    (!text.is_empty()).then_some(text)
}

/// Parses one page of an object listing.
fn parse_list(text: &str) -> Result<ListObjectsV2Response, BackupStoreError> {
    // The parser requires Amazon's namespace. Google Cloud Storage has another, some servers none.
    let root = format!("<ListBucketResult xmlns=\"{NAMESPACE}\">");
    let text = text
        .replace("http://doc.s3.amazonaws.com/2006-03-01", NAMESPACE)
        .replacen("<ListBucketResult>", &root, 1);

    ListObjectsV2::parse_response(&text)
        .map_err(|error| BackupStoreError::InvalidList(error.to_string()))
}

fn connection_failed(error: impl std::fmt::Display) -> BackupStoreError {
    BackupStoreError::Connection(error.to_string())
}

fn empty_body() -> (Body, u64) {
    (Empty::new().map_err(|never| match never {}).boxed(), 0)
}

async fn text(answer: Response<Incoming>) -> Result<String, BackupStoreError> {
    let body = web::read_body(answer.into_body(), TIMEOUT, MAX_TEXT_BYTES)
        .await
        .map_err(connection_failed)?;
    Ok(String::from_utf8_lossy(&body).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_names_its_message_and_the_region() {
        let xml = "<Error><Code>AccessDenied</Code><Message>Request has expired</Message></Error>";
        assert_eq!(
            explanation(xml, Some("garage")).unwrap(),
            "AccessDenied: Request has expired; pass --region garage"
        );

        let quoted = xml.replace("expired", "X-Amz-Signature=1");
        assert_eq!(explanation(&quoted, None).unwrap(), "AccessDenied");
    }

    #[test]
    fn only_an_error_of_the_store_proves_a_missing_object() {
        let xml = "<?xml version='1.0'?>\n<Error xmlns='urn:a'><Code>NoSuchKey</Code></Error>";

        assert!(is_missing_object(xml));
        assert!(!is_missing_object(&xml.replace("Key", "Bucket")));
        assert!(!is_missing_object("<html><h1>Not Found</h1></html>"));
    }

    #[test]
    fn parses_a_listing_without_a_namespace() {
        let text = "<ListBucketResult><IsTruncated>false</IsTruncated>\
                    <Contents><Key>state-1</Key></Contents></ListBucketResult>";

        assert_eq!(parse_list(text).unwrap().contents[0].key, "state-1");
    }

    #[test]
    fn parses_amazon_and_google_listings() {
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
