//! Adds a message to the empty answers with which hyper refuses what it can't parse.

use bytes::Bytes;

const EMPTY: &str = "content-length: 0\r\n";

/// The answer to send in place of `written`, if that is such a refusal.
pub(super) fn explained(written: &[u8]) -> Option<Bytes> {
    let text = str::from_utf8(written).ok().filter(|text| text.ends_with("\r\n\r\n"))?;
    let message = match text.strip_prefix("HTTP/1.")?.get(2..5)? {
        "400" => "the request is not valid HTTP/1.1\n",
        "414" => "the request's URL is too long\n",
        "431" => "the request has too many or too large headers\n",
        _ => return None,
    };
    let (before, after) = text.split_once(EMPTY)?;
    let length = message.len();
    let headers = format!("content-type: text/plain\r\ncontent-length: {length}\r\n");
    Some(format!("{before}{headers}{after}{message}").into())
}
