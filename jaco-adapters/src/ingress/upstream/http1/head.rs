//! Parses the head of a response, and determines where its body ends (RFC 9112, 6.3).

use std::mem::MaybeUninit;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use httparse::{Header, ParserConfig, Status};
use hyper::ext::ReasonPhrase;
use hyper::header::{
    CONNECTION, CONTENT_LENGTH, HeaderMap, HeaderName, HeaderValue, TRANSFER_ENCODING,
};
use hyper::{Response, StatusCode};
use jaco_core::ingress::protocol::begins_http2;

use super::body::BodyDecoder;
use super::error::Http1Error;
use crate::ingress::limits::MAX_HEADERS;

/// Number of headers that are parsed without an allocation.
const USUAL_HEADERS: usize = 48;
/// Spare room in the header map. hyper reuses the map for the client's next request, to which the
/// ingress adds headers.
const SPARE_HEADERS: usize = 6;

const TOO_LARGE: Http1Error = Http1Error::Invalid("the head is too large");
const MALFORMED: Http1Error = Http1Error::Invalid("the head is not HTTP/1.1");

pub(super) struct ResponseHead {
    pub(super) response: Response<()>,
    pub(super) body: BodyDecoder,
    /// True if the connection stays open after the body.
    pub(super) is_persistent: bool,
    /// The time after which the upstream closes an idle connection, if it announces one.
    pub(super) keep_alive: Option<Duration>,
}

/// Takes a head off the front of `received`. Returns `None` while it is incomplete.
pub(super) fn parse(
    received: &mut BytesMut,
    max_length: usize,
    is_head_request: bool,
) -> Result<Option<ResponseHead>, Http1Error> {
    let mut config = ParserConfig::default();
    // A proxy must remove such spaces instead of rejecting the response (RFC 9112, 5.1).
    config.allow_spaces_after_header_name_in_responses(true);
    config.allow_multiple_spaces_in_response_status_delimiters(true);
    config.allow_obsolete_multiline_headers_in_responses(true);
    let mut usual = [const { MaybeUninit::uninit() }; USUAL_HEADERS];
    let mut many;
    let mut parsed = httparse::Response::new(&mut []);
    let mut status = config.parse_response_with_uninit_headers(&mut parsed, received, &mut usual);
    if status == Err(httparse::Error::TooManyHeaders) {
        many = vec![MaybeUninit::uninit(); MAX_HEADERS];
        status = config.parse_response_with_uninit_headers(&mut parsed, received, &mut many);
    }
    let length = match status {
        Ok(Status::Complete(length)) if length <= max_length => length,
        Ok(Status::Partial) if received.len() <= max_length => return Ok(None),
        Ok(_) | Err(httparse::Error::TooManyHeaders) => return Err(TOO_LARGE),
        Err(_) if received.first_chunk().copied().is_some_and(begins_http2) => {
            return Err(Http1Error::Http2);
        }
        Err(_) => return Err(MALFORMED),
    };
    let head = convert(&parsed, &received[..length], is_head_request)?;
    received.advance(length);
    Ok(Some(head))
}

/// Builds a head from its parts, which are slices of `raw`.
fn convert(
    parsed: &httparse::Response<'_, '_>,
    raw: &[u8],
    is_head_request: bool,
) -> Result<ResponseHead, Http1Error> {
    let status = StatusCode::from_u16(parsed.code.unwrap_or_default()).map_err(|_| MALFORMED)?;
    let mut response = Response::new(());
    *response.status_mut() = status;
    if parsed.reason != status.canonical_reason()
        && let Some(Ok(reason)) = (parsed.reason).map(|it| ReasonPhrase::try_from(it.as_bytes()))
    {
        response.extensions_mut().insert(reason);
    }
    // All values share one copy, so that none keeps the read buffer alive.
    let copy = Bytes::copy_from_slice(raw);
    let mut declared = DeclaredFraming::default();
    let mut headers = HeaderMap::with_capacity(parsed.headers.len() + SPARE_HEADERS);
    for Header { name, value } in &*parsed.headers {
        let name = HeaderName::from_bytes(name.as_bytes()).map_err(|_| MALFORMED)?;
        declared.read(&name, value);
        // Most responses have this line, and no client gets it.
        if name == CONNECTION && value.eq_ignore_ascii_case(b"keep-alive") {
            continue;
        }
        let shared = match value.first() {
            None => Bytes::new(),
            Some(_) => {
                let at = value.as_ptr().addr() - raw.as_ptr().addr();
                copy.slice(at..at + value.len())
            }
        };
        let value = HeaderValue::from_maybe_shared(shared).or_else(|_| unfolded(value))?;
        headers.append(name, value);
    }
    // An HTTP/2 client rejects a length that is repeated, or that a 204 contradicts.
    if declared.lengths > 1 || declared.has_bad_length || status == StatusCode::NO_CONTENT {
        headers.remove(CONTENT_LENGTH);
        if let Some(length) = declared.length
            && !declared.has_bad_length
            && status != StatusCode::NO_CONTENT
        {
            headers.insert(CONTENT_LENGTH, length.into());
        }
    }
    *response.headers_mut() = headers;
    let is_http11 = parsed.version == Some(1);
    let body = match status.as_u16() {
        100..=199 | 204 | 304 => BodyDecoder::Ended,
        _ if is_head_request => BodyDecoder::Ended,
        _ => declared.body(is_http11)?,
    };
    // With both headers, the upstream may believe in a different end than this proxy.
    let is_ambiguous = declared.is_chunked.is_some() && declared.length.is_some();
    let is_persistent = (is_http11 || declared.keeps_alive)
        && !declared.closes
        && !is_ambiguous
        && body != BodyDecoder::UntilClose
        && status != StatusCode::SWITCHING_PROTOCOLS;
    Ok(ResponseHead {
        response,
        body,
        is_persistent,
        keep_alive: declared.timeout,
    })
}

/// Joins the lines of a folded value with spaces (RFC 9112, 5.2).
#[cold]
fn unfolded(value: &[u8]) -> Result<HeaderValue, Http1Error> {
    let lines = value.split(|&byte| byte == b'\n').map(<[u8]>::trim_ascii);
    let joined = lines.collect::<Vec<_>>().join(&b' ');
    HeaderValue::from_bytes(&joined).map_err(|_| MALFORMED)
}

/// The headers of a response that concern its end and its connection.
#[derive(Default)]
struct DeclaredFraming {
    length: Option<u64>,
    /// The number of lengths in the head.
    lengths: usize,
    /// True if a length is not a number, or differs from another one.
    has_bad_length: bool,
    /// True if the last transfer coding is `chunked`, or `None` if there is none.
    is_chunked: Option<bool>,
    /// True if a transfer coding changes the content, as `gzip` does.
    is_encoded: bool,
    closes: bool,
    keeps_alive: bool,
    timeout: Option<Duration>,
}

impl DeclaredFraming {
    fn read(&mut self, name: &HeaderName, value: &[u8]) {
        let items = value.split(|&byte| byte == b',').map(<[u8]>::trim_ascii);
        match *name {
            CONTENT_LENGTH => items.map(decimal).for_each(|length| {
                self.has_bad_length |= length.is_none() || self.length.or(length) != length;
                self.length = length;
                self.lengths += 1;
            }),
            // RFC 2616 defined this coding, which changes nothing.
            TRANSFER_ENCODING if value.eq_ignore_ascii_case(b"identity") => self.closes = true,
            TRANSFER_ENCODING => items.for_each(|coding| {
                self.is_encoded |= !["", "chunked", "identity"]
                    .iter()
                    .any(|plain| coding.eq_ignore_ascii_case(plain.as_bytes()));
                self.is_chunked = Some(coding.eq_ignore_ascii_case(b"chunked"));
            }),
            CONNECTION => items.for_each(|option| {
                self.closes |= option.eq_ignore_ascii_case(b"close");
                self.keeps_alive |= option.eq_ignore_ascii_case(b"keep-alive");
            }),
            _ if name.as_str() == "keep-alive" => {
                let mut timeouts = items.filter_map(|item| item.strip_prefix(b"timeout="));
                self.timeout = timeouts.find_map(decimal).map(Duration::from_secs);
            }
            _ => {}
        }
    }

    fn body(&self, is_http11: bool) -> Result<BodyDecoder, Http1Error> {
        Ok(match (self.is_chunked, self.length) {
            (Some(_), _) if !is_http11 => {
                return Err(Http1Error::Invalid("HTTP/1.0 has no Transfer-Encoding"));
            }
            _ if self.is_encoded => {
                return Err(Http1Error::Invalid("the transfer coding is not supported"));
            }
            (Some(true), _) => BodyDecoder::ChunkSize,
            (None, _) if self.has_bad_length => {
                return Err(Http1Error::Invalid("Content-Length is not one number"));
            }
            (None, Some(0)) => BodyDecoder::Ended,
            (None, Some(length)) => BodyDecoder::Length(length),
            (Some(false), _) | (None, None) => BodyDecoder::UntilClose,
        })
    }
}

/// Parses digits, without the sign that `str::parse` accepts. hyper reserves the largest values.
fn decimal(digits: &[u8]) -> Option<u64> {
    let mut values = digits.iter().map(|&digit| char::from(digit).to_digit(10));
    let number = values.try_fold(0_i64, |number, value| {
        number.checked_mul(10)?.checked_add(value?.into())
    });
    number.filter(|_| !digits.is_empty())?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use jaco_testkit::fuzz::each;

    use super::*;

    fn head(text: &str) -> Result<Option<ResponseHead>, Http1Error> {
        parse(&mut text.into(), 64 * 1024, false)
    }

    #[test]
    fn headers_determine_the_end_of_the_body_and_of_the_connection() {
        use BodyDecoder::{ChunkSize, Ended, Length, UntilClose};
        for (start, headers, body, is_persistent) in [
            ("1.1 200", "Content-Length: 5", Length(5), true),
            ("1.1 200", "Content-Length: 0", Ended, true),
            ("1.1 200", "Content-Length: 5, 5", Length(5), true),
            ("1.1 200", "Content-Length : 5", Length(5), true),
            ("1.1 200", "Transfer-Encoding: Chunked", ChunkSize, true),
            (
                "1.1 200",
                "Transfer-Encoding: identity\r\nContent-Length: 5",
                Length(5),
                false,
            ),
            ("1.1  200 ", "Content-Length: 5", Length(5), true),
            ("1.1 200", "X-Empty:", UntilClose, false),
            ("1.1 204", "Content-Length: 5", Ended, true),
            ("1.1 304", "Transfer-Encoding: chunked", Ended, true),
            ("1.1 204", "Connection: x, Close", Ended, false),
            ("1.1 101", "Upgrade: websocket", Ended, false),
            ("1.0 200", "Content-Length: 5", Length(5), false),
            ("1.0 204", "Connection: keep-alive", Ended, true),
            (
                "1.1 200",
                "Content-Length: 5\r\nTransfer-Encoding: chunked",
                ChunkSize,
                false,
            ),
        ] {
            let text = format!("HTTP/{start} X\r\n{headers}\r\n\r\n");
            let head = head(&text).unwrap().unwrap();
            let found = (head.body, head.is_persistent);
            assert_eq!(found, (body, is_persistent), "{text}");
        }
    }

    #[test]
    fn ambiguous_and_malformed_heads_are_rejected() {
        for headers in [
            "Content-Length: 5, 6",
            "Content-Length: 5\r\nContent-Length: 6",
            "Content-Length: x\r\nContent-Length: 5",
            "Content-Length: +5",
            "Content-Length: -5",
            "Content-Length:",
            "Content-Length: 18446744073709551615",
            "Content-Length: 5\r\n 6",
            "Transfer-Encoding: gzip",
            "Transfer-Encoding: gzip, chunked",
            "No colon",
        ] {
            let text = format!("HTTP/1.1 200 OK\r\n{headers}\r\n\r\n");
            assert!(head(&text).is_err(), "{headers}");
        }
        assert!(head("HTTP/1.0 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n").is_err());
        assert!(head("\0\0\0\x04").is_err());
    }

    #[test]
    fn size_and_number_of_headers_are_limited() {
        let with = |count| format!("HTTP/1.1 204 X\r\n{}\r\n", "a: b\r\n".repeat(count));
        let full = head(&with(MAX_HEADERS)).unwrap().unwrap();
        assert_eq!(full.response.headers().len(), MAX_HEADERS);
        assert!(head(&with(MAX_HEADERS + 1)).is_err());
        let long = format!("HTTP/1.1 204 X\r\na: {}", "b".repeat(64 * 1024));
        assert!(head(&long[..1_000]).unwrap().is_none());
        assert!(head(&long).is_err());
    }

    mod fuzz {
        use super::*;

        #[test]
        fn response_parsing_never_panics() {
            const RESPONSES: &[&[u8]] = &[
                b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: keep-alive\r\nA:\r\n\r\nab",
                b"HTTP/1.1 299 Own\r\nTransfer-Encoding: chunked\r\n\r\n\
                  2;x=y\r\nab\r\n0\r\nSum: 1\r\n\r\n",
            ];
            each(RESPONSES, |bytes| {
                let mut received = BytesMut::from(bytes);
                if let Ok(Some(mut head)) = parse(&mut received, 1_000, false) {
                    while let Ok(Some(_)) = head.body.decode(&mut received) {}
                }
            });
        }
    }
}
