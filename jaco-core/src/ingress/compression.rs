//! Decides whether and how a response is compressed.
//!
//! Invariant (`tests/node/ingress/route_rules_props.rs`): a client never gets a coding that it does
//! not accept.

/// Minimum size of a body that is compressed, in bytes. A smaller one fits in one packet anyway.
pub const MIN_BYTES: u64 = 1_024;

/// Media types that compress well, besides `text/*`, `*+json` and `*+xml`.
const COMPRESSIBLE: [&str; 12] = [
    "application/javascript",
    "application/json",
    "application/vnd.ms-fontobject",
    "application/wasm",
    "application/x-javascript",
    "application/x-ndjson",
    "application/xml",
    "application/yaml",
    "font/otf",
    "font/ttf",
    "image/vnd.microsoft.icon",
    "image/x-icon",
];

/// A content coding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coding {
    Zstd,
    Brotli,
    Gzip,
}

impl Coding {
    /// All codings, the fastest for a given ratio first.
    pub const ALL: [Self; 3] = [Self::Zstd, Self::Brotli, Self::Gzip];

    /// Returns the name in `Accept-Encoding` and `Content-Encoding`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Zstd => "zstd",
            Self::Brotli => "br",
            Self::Gzip => "gzip",
        }
    }
}

/// Returns the coding with the highest weight in an `Accept-Encoding` header (RFC 9110, 12.5.3).
pub fn negotiate(accepted: &str) -> Option<Coding> {
    let mut weights = [None; Coding::ALL.len()];
    let mut any = None;
    for item in accepted.split(',') {
        let (name, parameter) = item.split_once(';').unwrap_or((item, "q=1"));
        let weight = parameter.split_once('=').map(|(_, it)| it.trim());
        let weight = Some(weight.and_then(|it| it.parse().ok()).unwrap_or(0.0_f32));
        let is_named = |coding: &Coding| name.trim().eq_ignore_ascii_case(coding.as_str());
        match Coding::ALL.iter().position(is_named) {
            Some(index) => weights[index] = weight,
            None if name.trim() == "*" => any = weight,
            None => {}
        }
    }
    let mut best = (None, 0.0);
    for (coding, weight) in Coding::ALL.into_iter().zip(weights) {
        // A client that sends `*` may predate the newer codings.
        let weight = weight.or(any.filter(|_| coding == Coding::Gzip));
        if let Some(weight) = weight.filter(|weight| *weight > best.1) {
            best = (Some(coding), weight);
        }
    }
    best.0
}

/// Returns true if the response to a request may be compressed. `site` is its `Sec-Fetch-Site`.
///
/// Another site can make a browser send requests with the user's cookies or password, and guess
/// secrets in the responses from their compressed sizes (BREACH).
pub fn is_allowed_for(method: &str, site: Option<&[u8]>, has_credentials: bool) -> bool {
    method != "HEAD" && !(has_credentials && site == Some(b"cross-site"))
}

/// The properties of a response that decide whether it is compressed.
#[derive(Clone, Copy, Debug)]
pub struct ResponseTraits<'a> {
    pub status: u16,
    pub content_type: &'a str,
    /// The size of the body in bytes, if it is known.
    pub length: Option<u64>,
    /// True if the body already has a coding, or `Cache-Control` forbids adding one.
    pub is_final: bool,
}

/// Returns true if compressing a response is allowed and likely to save time.
pub fn is_worthwhile(response: ResponseTraits<'_>) -> bool {
    let has_whole_body = response.status >= 200 && !matches!(response.status, 204..=206 | 304);
    let is_large = response.length.is_none_or(|length| length >= MIN_BYTES);
    has_whole_body && is_large && !response.is_final && is_compressible(response.content_type)
}

fn is_compressible(content_type: &str) -> bool {
    let media_type = content_type.split(';').next().unwrap_or_default();
    let media_type = media_type.trim().to_ascii_lowercase();
    // An event stream would hold an encoder for hours.
    media_type.starts_with("text/") && media_type != "text/event-stream"
        || COMPRESSIBLE.contains(&media_type.as_str())
        || !media_type.starts_with("application/grpc")
            && (media_type.ends_with("+json") || media_type.ends_with("+xml"))
}
