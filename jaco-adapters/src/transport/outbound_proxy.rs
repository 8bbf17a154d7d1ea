//! The HTTP proxy through which this process reaches servers outside the cluster.
//!
//! The usual variables set it, as they do for the Docker Engine. JACO's own client, git and builds
//! all get it from here.

use std::net::IpAddr;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use http::Uri;
use http::uri::Scheme;
use hyper::rt::{Read, Write};
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use tower::{BoxError, Service, ServiceExt};

/// The proxies for each scheme, and the hosts that bypass them. An empty text means none.
#[derive(Clone, Debug, Default)]
pub(crate) struct OutboundProxy {
    pub(crate) http: String,
    pub(crate) https: String,
    pub(crate) except: String,
}

/// Connects through a tunnel of the proxy, or directly to a host that bypasses it.
#[derive(Clone)]
pub(crate) struct ProxyConnector<C> {
    direct: C,
    matcher: Arc<Matcher>,
}

/// A failure of the proxy. It has no source, so that messages name the proxy and not the server.
#[derive(Debug, thiserror::Error)]
#[error("the proxy {host}: {reason}")]
struct ProxyFailure {
    host: String,
    reason: String,
}

impl OutboundProxy {
    pub(crate) fn from_environment() -> Self {
        let read = |name: &str| {
            let value = std::env::var(name.to_ascii_uppercase()).or_else(|_| std::env::var(name));
            value.unwrap_or_default()
        };

        Self {
            http: read("http_proxy"),
            https: read("https_proxy"),
            except: read("no_proxy"),
        }
    }

    /// Returns the variables for another program.
    pub(crate) fn variables(self) -> [(&'static str, String); 3] {
        [
            ("http_proxy", self.http),
            ("https_proxy", self.https),
            ("no_proxy", self.except),
        ]
    }

    pub(super) fn connector<C>(self, direct: C) -> ProxyConnector<C> {
        let matcher = Matcher::builder()
            .http(self.http)
            .https(self.https)
            .no(self.except);

        ProxyConnector {
            direct,
            matcher: Arc::new(matcher.build_lossy()),
        }
    }
}

impl<C> Service<Uri> for ProxyConnector<C>
where
    C: Service<Uri> + Clone + Send + 'static,
    C::Future: Send,
    C::Response: Read + Write + Unpin + Send,
    C::Error: Into<BoxError>,
{
    type Response = C::Response;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<C::Response, BoxError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, server: Uri) -> Self::Future {
        let direct = self.direct.clone();
        let proxy = self
            .matcher
            .intercept(&server)
            .filter(|_| !is_loopback(&server));

        Box::pin(async move {
            let Some(proxy) = proxy else {
                return direct.oneshot(server).await.map_err(Into::into);
            };
            if proxy.uri().scheme() != Some(&Scheme::HTTP) {
                return Err(failure(&proxy, "its URL must begin with http://"));
            }

            let mut tunnel = Tunnel::new(proxy.uri().clone(), direct);
            if let Some(login) = proxy.basic_auth() {
                tunnel = tunnel.with_auth(login.clone());
            }
            let connected = tunnel.oneshot(server).await;
            connected.map_err(|error| failure(&proxy, &error.to_string()))
        })
    }
}

fn is_loopback(server: &Uri) -> bool {
    let host = server.host().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost"
        || host
            .parse()
            .is_ok_and(|address: IpAddr| address.is_loopback())
}

fn failure(proxy: &Intercept, reason: &str) -> BoxError {
    Box::new(ProxyFailure {
        host: proxy.uri().host().unwrap_or_default().to_owned(),
        reason: reason.to_owned(),
    })
}
