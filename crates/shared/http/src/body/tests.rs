//! Which bodies are accepted or rejected, and that their memory is released.

use futures::StreamExt as _;
use futures::future::poll_immediate;
use serde_json::Value;

use super::*;

const MIB: usize = 1 << 20;

fn request(content_type: Option<&str>, length: Option<usize>, body: Body) -> Request<Body> {
    let mut request = Request::new(body);
    let headers = request.headers_mut();
    if let Some(content_type) = content_type {
        headers.insert(CONTENT_TYPE, content_type.parse().expect("a header"));
    }
    if let Some(length) = length {
        headers.insert(CONTENT_LENGTH, length.into());
    }
    request
}

#[tokio::test]
async fn bodies_must_be_declared_as_json() {
    for (content_type, body, expect) in [
        (Some("application/json"), "{}", Ok(true)),
        (Some("Application/JSON; charset=utf-8"), "{}", Ok(true)),
        (None, "", Ok(false)),
        (Some("text/plain"), "", Ok(false)),
        (Some("application/json"), "", Ok(false)),
        (None, "{}", Err("malformed Content-Type header (): mime: no media type")),
        (
            Some("text/plain"),
            "{}",
            Err("unsupported Content-Type header (text/plain): must be 'application/json'"),
        ),
        (Some("text/plain;application/json"), "{}", Err("unsupported Content-Type header")),
        (Some("application/x-www-form-urlencoded"), "{}", Err("unsupported Content-Type header")),
        (Some("multipart/form-data"), "", Err("unsupported Content-Type header")),
        (Some(""), "{}", Err("unsupported Content-Type header ()")),
    ] {
        let request = request(content_type, Some(body.len()), Body::from(body));
        match (json::<Value>(request, MIB).await, expect) {
            (Ok(read), Ok(has_value)) => assert_eq!(read.is_some(), has_value, "{content_type:?}"),
            (Err(error), Err(part)) => assert!(error.to_string().contains(part), "{error}"),
            (got, _) => panic!("{content_type:?} {body}: {got:?}"),
        }
    }
}

#[tokio::test]
async fn size_limit_holds_whatever_length_is_declared() {
    let json = Some("application/json");
    let endless = || {
        let chunks = futures::stream::repeat(Bytes::from_static(&[b' '; 1 << 16]));
        Body::from_stream(chunks.map(Ok::<_, std::io::Error>))
    };
    for request in [
        request(json, Some(MIB + 1), Body::from("{}")),
        request(json, None, endless()),
        request(json, Some(5), endless()),
    ] {
        assert_eq!(super::json::<Value>(request, MIB).await, Err(BodyError::TooLarge(MIB)));
    }
    let most = format!("\"{}\"", "x".repeat(MIB - 2));
    for length in [None, Some(MIB)] {
        let read = super::json::<String>(request(json, length, Body::from(most.clone())), MIB);
        assert_eq!(read.await.expect("the largest size").map(|text| text.len()), Some(MIB - 2));
    }
}

#[tokio::test]
async fn memory_is_released_when_the_request_is_answered() {
    static SMALL: Budget = Budget::of(4 * UNIT_BYTES);
    let (request, drain) = BodyDrain::of(Request::new(Body::empty()));
    drain.hold(SMALL.take(3 * UNIT_BYTES - 1).await.expect("free"));
    assert_eq!(SMALL.units.available_permits(), 1);
    drop(request);
    assert!(poll_immediate(Box::pin(SMALL.take(2 * UNIT_BYTES))).await.is_none());
    drain.read_if_refused(http::StatusCode::OK).await;
    assert_eq!(SMALL.units.available_permits(), 4);
}

#[tokio::test]
async fn waiting_for_memory_times_out() {
    static SMALL: Budget = Budget::of(4 * UNIT_BYTES);
    let held = SMALL.take(4 * UNIT_BYTES).await;
    assert!(held.is_ok());
    let taken = SMALL.take_within(1, Duration::ZERO).await;
    assert_eq!(taken.map(drop), Err(BodyError::Busy));
}

#[tokio::test]
async fn idle_client_times_out() {
    let begun = futures::stream::iter([Ok::<_, std::io::Error>(Bytes::from_static(b"{"))]);
    let mut body = Body::from_stream(begun.chain(futures::stream::pending()));
    let idle_timeout = Some(Duration::ZERO);
    assert_eq!(chunk(&mut body, idle_timeout).await, Ok(Some(Bytes::from_static(b"{"))));
    std::assert_matches!(chunk(&mut body, idle_timeout).await, Err(BodyError::Broken(_)));
    let mut whole = Body::from("{}");
    assert_eq!(chunk(&mut whole, None).await, Ok(Some(Bytes::from_static(b"{}"))));
    assert_eq!(chunk(&mut whole, None).await, Ok(None));
}

#[test]
fn two_bodies_of_the_largest_size_fit() {
    let largest = 64 * MIB;
    assert!(2 * largest <= ARRIVING_BYTES_MAX);
    assert!(2 * (largest + json::ENTRIES_MAX * ENTRY_BYTES) <= READ_BYTES_MAX);
}
