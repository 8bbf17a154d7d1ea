//! A registry on the loopback interface that receives one `docker push`, and serves no content.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::pin;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::http::response::Builder;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use jaco_client::saved_image::temporary_file;
use jaco_client::system::SystemIds;
use jaco_core::images::contents::{LayerBlob, MAX_DOCUMENT_BYTES, digest_of};
use jaco_core::ports::Ids;
use parking_lot::Mutex;
use tokio::net::TcpListener;

use super::received::ReceivedImage;

/// Maximum time without a connection. An engine in another network namespace never makes one.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The port is part of the image's temporary name. With the same name, an export replaces the tag
/// of an interrupted one, and adds nothing to the engine's records of where a layer was pushed.
const PREFERRED_PORT: u16 = 29_517;
const DIGEST_HEADER: &str = "docker-content-digest";

pub(super) struct ExportRegistry {
    listener: TcpListener,
    /// The incomplete uploads, by ID.
    uploads: Mutex<BTreeMap<String, File>>,
    received: Mutex<ReceivedImage>,
}

impl ExportRegistry {
    /// Opens a registry that claims to have the `unneeded` layers.
    pub(super) async fn bind(unneeded: BTreeMap<String, LayerBlob>) -> io::Result<Self> {
        let addresses =
            [PREFERRED_PORT, 0].map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));

        Ok(Self {
            listener: TcpListener::bind(&addresses[..]).await?,
            uploads: Mutex::default(),
            received: Mutex::new(ReceivedImage {
                unneeded,
                ..ReceivedImage::default()
            }),
        })
    }

    pub(super) fn address(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// Answers requests until `push` ends.
    pub(super) async fn serve_during(
        self,
        push: impl Future<Output = io::Result<String>>,
    ) -> io::Result<ReceivedImage> {
        let mut push = pin!(push);
        let mut connections = FuturesUnordered::new();

        loop {
            tokio::select! {
                pushed = &mut push => {
                    return pushed.map(|_| std::mem::take(&mut *self.received.lock()));
                }
                accepted = self.listener.accept() => {
                    let stream = TokioIo::new(accepted?.0);
                    let service = service_fn(|request| self.answer(request));
                    connections.push(http1::Builder::new().serve_connection(stream, service));
                }
                // Only our own failures count, since engines begin with an attempt at TLS.
                Some(served) = connections.next() => match served {
                    Err(error) if error.is_user() => return Err(io::Error::other(error)),
                    _ => {}
                },
                () = tokio::time::sleep(CONNECT_TIMEOUT), if connections.is_empty() => {
                    return Err(io::ErrorKind::TimedOut.into());
                }
            }
        }
    }

    async fn answer(&self, request: Request<Incoming>) -> io::Result<Response<String>> {
        let (head, body) = request.into_parts();
        let path = head.uri.path();
        let segments = Vec::from_iter(path.split('/').skip(1));

        let response = match (head.method, &segments[..]) {
            (Method::GET, ["v2", ""]) => status(StatusCode::OK),
            (Method::HEAD, [.., "blobs", digest]) => match self.received.lock().size_of(digest) {
                Some(size) => status(StatusCode::OK)
                    .header("content-length", size)
                    .header(DIGEST_HEADER, *digest),
                None => status(StatusCode::NOT_FOUND),
            },
            (Method::POST, [.., "uploads", ""]) => {
                let id = SystemIds.secret();
                self.uploads.lock().insert(id.clone(), temporary_file()?);
                upload_status(&format!("{path}{id}"), &id, 0)
            }
            (Method::PATCH, [.., "uploads", id]) => {
                let file = self.append(id, body).await?;
                let size = file.metadata()?.len();
                self.uploads.lock().insert((*id).to_owned(), file);
                upload_status(path, id, size)
            }
            (Method::PUT, [.., "uploads", id]) => {
                let file = self.append(id, body).await?;
                let query = head.uri.query().unwrap_or_default();
                let digest = query.trim_start_matches("digest=").replace("%3A", ":");
                self.received.lock().blobs.insert(digest.clone(), file);
                status(StatusCode::CREATED).header(DIGEST_HEADER, digest)
            }
            (Method::PUT, [.., "manifests", _]) => {
                status(StatusCode::CREATED).header(DIGEST_HEADER, self.add_manifest(body).await?)
            }
            _ => status(StatusCode::NOT_FOUND),
        };
        response.body(String::new()).map_err(io::Error::other)
    }

    /// Takes the file of an upload, and appends a body to it.
    async fn append(&self, id: &str, mut body: Incoming) -> io::Result<File> {
        let mut file = self
            .uploads
            .lock()
            .remove(id)
            .ok_or(io::ErrorKind::NotFound)?;
        while let Some(frame) = body.frame().await {
            if let Some(data) = frame.map_err(io::Error::other)?.data_ref() {
                file.write_all(data)?;
            }
        }
        Ok(file)
    }

    /// Stores a manifest or an index, and returns its digest.
    async fn add_manifest(&self, body: Incoming) -> io::Result<String> {
        let body = Limited::new(body, MAX_DOCUMENT_BYTES).collect().await;
        let bytes = body.map_err(io::Error::other)?.to_bytes();
        let text = String::from_utf8(bytes.into()).map_err(io::Error::other)?;

        let digest = digest_of(&text);
        self.received.lock().manifests.insert(digest.clone(), text);
        Ok(digest)
    }
}

fn status(status: StatusCode) -> Builder {
    Response::builder()
        .status(status)
        .header("docker-distribution-api-version", "registry/2.0")
}

fn upload_status(location: &str, id: &str, size: u64) -> Builder {
    status(StatusCode::ACCEPTED)
        .header("location", location)
        .header("docker-upload-uuid", id)
        .header("range", format!("0-{}", size.saturating_sub(1)))
}
