//! `swarm shim logger`: the process that sends one container's output to the receiver of its log driver.
//!
//! The launcher starts it before the container, and it ends with the monitor. Its standard input is the socket of
//! `log_feed`, on which it first reports one line: an empty one, or why the driver can't be used.

use std::io::{self, BufRead, BufReader, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::{fs, thread};

use swarm_log_drivers::{Buffer, Message, OPEN_FAILED, Partial, Sink, random_id};

use super::bundle::{CONFIG_FILE, LOGGER_FAILURE_FILE, ShimConfig};
use super::failure::Failure;
use super::{log_feed, sys};

/// Starts the logger of the bundle in the current directory, and waits until it has reached its receiver.
pub(super) fn launch() -> Result<OwnedFd, Failure> {
    spawn_and_await_report()
        .map_err(|error| Failure { exit_code: 128, message: format!("{OPEN_FAILED}: {error}") })
}

/// Returns the socket to a new logger, or the reason that it reports for not working.
fn spawn_and_await_report() -> io::Result<OwnedFd> {
    let (ours, theirs) = UnixStream::pair()?;
    crate::process::applet("logger").stdin(OwnedFd::from(theirs)).spawn()?;

    let mut report = String::new();
    BufReader::new(&ours).read_line(&mut report)?;
    match report.as_str() {
        "\n" => Ok(OwnedFd::from(ours)),
        "" => Err(io::Error::other("the logger ended")),
        why => Err(io::Error::other(why.trim_end())),
    }
}

/// Runs the applet.
pub(super) fn run() -> i32 {
    let Ok(mut feed) = io::stdin().as_fd().try_clone_to_owned().map(UnixStream::from) else {
        return 2;
    };
    let opened = open();
    let report = opened.as_ref().err().map_or_default(ToString::to_string);
    let _ = writeln!(feed, "{}", report.replace('\n', " "));
    let Ok((mut sink, buffer)) = opened else { return 1 };
    swarm_base::memory::trim();
    let messages = messages(BufReader::new(feed));
    match buffer {
        Some(buffer) => send_all(&mut *sink, buffered(messages, buffer)),
        None => send_all(&mut *sink, messages),
    }
    0
}

fn open() -> io::Result<(Box<dyn Sink>, Option<Buffer>)> {
    sys::die_with_parent()?;
    // At a shutdown, the container still writes its last lines after these signals.
    super::termination::signals().thread_block()?;
    sys::set_name(c"swarm-logger");
    let config: ShimConfig = serde_json::from_slice(&fs::read(CONFIG_FILE)?)?;
    let forwarding = config.log_forwarding.ok_or(io::ErrorKind::InvalidInput)?;
    Ok((forwarding.destination.open(&forwarding.origin)?, forwarding.buffer))
}

fn send_all(sink: &mut dyn Sink, messages: impl Iterator<Item = Message>) {
    let mut is_failing = false;
    for message in messages {
        let sent = sink.send(&message);
        if let Err(error) = &sent
            && !is_failing
        {
            let _ = fs::write(LOGGER_FAILURE_FILE, error.to_string());
        }
        is_failing = sent.is_err();
    }
}

/// Turns frames into messages, and numbers the pieces of each stream's long lines.
fn messages(mut feed: impl io::Read) -> impl Iterator<Item = Message> {
    let mut unfinished: [Option<Partial>; 2] = [None, None];
    std::iter::from_fn(move || {
        let (is_stderr, nanos, mut line) = log_feed::read_frame(&mut feed)?;
        let is_last = line.pop_if(|byte| *byte == b'\n').is_some();
        let before = &mut unfinished[usize::from(is_stderr)];
        let partial = match before.take() {
            Some(Partial { id, ordinal, .. }) => {
                Some(Partial { id, ordinal: ordinal + 1, is_last })
            }
            None => (!is_last).then(|| Partial { id: random_id(), ordinal: 1, is_last }),
        };
        *before = partial.clone().filter(|_| !is_last);
        Some(Message { is_stderr, nanos, line, partial })
    })
}

/// Reads ahead in another thread. As in Docker, a full buffer drops the new lines, and an empty one takes any line.
fn buffered(
    messages: impl Iterator<Item = Message> + Send + 'static,
    limits: Buffer,
) -> impl Iterator<Item = Message> {
    // Empty lines take memory too.
    let size = |message: &Message| message.line.len().max(size_of::<Message>()) as u64;
    let waiting = Arc::new((AtomicU64::new(0), AtomicU64::new(0)));
    let (sender, receiver) = mpsc::channel();

    let counted = waiting.clone();
    thread::spawn(move || {
        let (lines, bytes) = &*counted;
        for message in messages {
            let count = lines.load(Ordering::Relaxed);
            let total = bytes.load(Ordering::Relaxed);
            if count == 0
                || (count < limits.lines_max && total + size(&message) <= limits.bytes_max)
            {
                lines.fetch_add(1, Ordering::Relaxed);
                bytes.fetch_add(size(&message), Ordering::Relaxed);
                let _ = sender.send(message);
            }
        }
    });

    receiver.into_iter().inspect(move |message| {
        waiting.0.fetch_sub(1, Ordering::Relaxed);
        waiting.1.fetch_sub(size(message), Ordering::Relaxed);
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::json_log::Stream::{Stderr, Stdout};
    use super::*;

    #[test]
    fn the_pieces_of_a_line_are_numbered_for_each_stream() {
        let (ours, theirs) = UnixStream::pair().expect("sockets");
        let mut feed = log_feed::LogFeed::new(ours.into()).expect("a feed");
        for (stream, piece) in [(Stdout, "a"), (Stderr, "e\n"), (Stdout, "b\n"), (Stdout, "c\n")] {
            feed.push(stream, piece.as_bytes(), 1);
        }
        feed.finish(Duration::ZERO);
        let place = |message: Message| {
            (message.line[0], message.partial.map(|own| (own.ordinal, own.is_last)))
        };
        let found: Vec<_> = messages(theirs).map(place).collect();
        assert_eq!(
            found,
            [(b'a', Some((1, false))), (b'e', None), (b'b', Some((2, true))), (b'c', None)]
        );
    }

    #[test]
    fn a_full_buffer_drops_new_lines() {
        let (done, is_done) = mpsc::channel();
        let lines =
            (0..10).map(|nanos| Message { nanos, line: vec![0; 1000], ..Message::default() });
        let end = std::iter::from_fn(move || done.send(()).ok().and(None));
        let kept = buffered(lines.chain(end), Buffer { bytes_max: 3500, lines_max: u64::MAX });
        is_done.recv().expect("the end");
        assert_eq!(kept.map(|message| message.nanos).collect::<Vec<_>>(), [0, 1, 2]);
    }
}
