//! The fuzz target for what a client sends before hyper reads it.

use std::pin::Pin;
use std::task::{Context, Waker};

use tokio::io::{AsyncRead as _, ReadBuf};

use crate::request_line::{lenient, long_query};

/// Runs on arbitrary bytes and panics if an invariant does not hold.
pub type Target = fn(&[u8]);

/// The targets with their names.
pub const TARGETS: &[(&str, Target)] = &[("request_line", request_line)];

/// Brings a short target close to the length at which its end is held back.
const PADDING_BYTES: usize = 65_500;

/// However the bytes arrive, only the target changes, and the server gets all of it. The first byte is the size of a
/// read, and the first `~` stands for the padding.
fn request_line(data: &[u8]) {
    let Some((size, sent)) = data.split_first() else { return };
    let sent =
        sent.splitn(2, |byte| *byte == b'~').collect::<Vec<_>>().join(&[b'x'; PADDING_BYTES][..]);
    let (mut stream, requests) = lenient(&sent[..]);
    let mut space = vec![0; usize::from(*size) + 1];
    let mut received = Vec::new();
    loop {
        let mut buffer = ReadBuf::new(&mut space);
        assert!(
            Pin::new(&mut stream)
                .poll_read(&mut Context::from_waker(Waker::noop()), &mut buffer)
                .is_ready()
        );
        if buffer.filled().is_empty() {
            break;
        }
        received.extend_from_slice(buffer.filled());
    }

    let [method, target, rest] = split(&sent);
    let head = received.strip_circumfix(method, rest).expect("the other bytes");
    let mut wanted = Vec::new();
    for byte in target {
        match byte {
            b'"' | b'<' | b'>' | b'`' => wanted.extend(format!("%{byte:02X}").bytes()),
            _ => wanted.push(*byte),
        }
    }
    assert!(wanted.starts_with(head));
    let Ok(request) = http::Request::get(head).body(String::new()) else { return };
    match long_query(requests.track(request).extensions()) {
        Ok(None) => assert_eq!(head.len(), wanted.len()),
        // A URI drops its fragment, which no client sends.
        Ok(Some(query)) if !head.contains(&b'#') => assert!(
            String::from_utf8_lossy(&wanted).split_once('?').is_some_and(|(_, all)| all == query)
        ),
        _ => {}
    }
}

/// The method with its space, the target, and the rest.
fn split(request: &[u8]) -> [&[u8]; 3] {
    let letters = request.iter().take_while(|byte| byte.is_ascii_uppercase()).count();
    if request.get(letters) != Some(&b' ') {
        return [request, &[], &[]];
    }
    let (method, rest) = request.split_at(letters + 1);
    let (target, rest) = rest.split_at(rest.iter().take_while(|byte| **byte > b' ').count());
    [method, target, rest]
}

#[cfg(test)]
#[path = "../../../../tests/fuzz/replay.rs"]
mod replay;
