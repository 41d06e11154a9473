//! Basics that all crates share. Parses durations and booleans, reads text files and opens listening sockets as Go's
//! libraries do, since Docker's users write their input for those. Also has atomic file replacement, error classes, the
//! delay between retries, the log format, the table of mounts and the terminal.

use std::time::Duration;

mod address;
mod backoff;
pub mod backup_file;
pub mod calendar;
mod class;
mod duration;
pub mod error;
pub mod file;
pub mod header;
mod listen;
pub mod log;
pub mod memory;
pub mod mount_table;
#[cfg(target_os = "linux")]
pub mod tcp_info;
pub mod terminal;
mod text;

pub use address::is_public;
pub use backoff::Backoff;
pub use class::ErrorClass;
pub use duration::{DurationError, Span, shown};
pub use listen::{listen_tcp, listen_udp};
pub use swarm_boxed::boxed;
pub use text::{read_pem, read_text, text};

/// Parses a boolean as Go's `strconv.ParseBool` does.
#[must_use]
pub fn boolean(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "True" | "TRUE" => Some(true),
        "0" | "f" | "F" | "false" | "False" | "FALSE" => Some(false),
        _ => None,
    }
}

/// Parses a duration; none if it is invalid or negative.
#[must_use]
pub fn duration(text: &str) -> Option<Duration> {
    Span::parse(text).ok().filter(|span| !span.is_negative).map(|span| span.length)
}

#[cfg(test)]
mod tests {
    use std::fmt::Display;
    use std::sync::Arc;
    use std::task::{Context, Poll, Waker};

    use super::*;

    #[test]
    fn parses_booleans_as_go_does() {
        assert_eq!(["T", "0", "treu", ""].map(boolean), [Some(true), Some(false), None, None]);
    }

    #[test]
    fn parses_durations_exactly() {
        for (text, expect) in [
            ("1h30m", Some(5_400_000_000_000)),
            ("1m30s", Some(90_000_000_000)),
            ("0.5s", Some(500_000_000)),
            (".25m", Some(15_000_000_000)),
            ("1.123456789123s", Some(1_123_456_789)),
            ("0", Some(0)),
            ("10", None),
            ("", None),
            (".s", None),
            ("1.2.3s", None),
            ("-1s", None),
            ("99999999999h", None),
        ] {
            assert_eq!(duration(text).map(|length| length.as_nanos()), expect, "{text}");
        }
    }

    #[test]
    fn parses_what_go_formats() {
        for (text, expect) in [
            ("30s", Some(30_000)),
            ("1h30m", Some(5_400_000)),
            ("1.5s", Some(1500)),
            ("250ms", Some(250)),
            ("0", Some(0)),
            ("0s", Some(0)),
            ("", None),
            ("30", None),
            ("s", None),
            ("-5s", None),
            ("1d", None),
            ("1s2", None),
            ("1..5s", None),
            ("99999999999999999999h", None),
        ] {
            assert_eq!(duration(text), expect.map(Duration::from_millis), "{text}");
        }
    }

    #[test]
    fn formats_durations_as_go_does() {
        for (millis, text) in [
            (5, "5ms"),
            (1000, "1s"),
            (1500, "1.5s"),
            (30_000, "30s"),
            (60_000, "1m0s"),
            (3_661_000, "1h1m1s"),
        ] {
            assert_eq!(shown(Duration::from_millis(millis)), text);
        }
    }

    #[boxed]
    trait Greeter {
        async fn greet(&self, name: &str, guard: (Arc<()>, u8)) -> Box<dyn Display + Send>;
    }

    #[boxed]
    impl Greeter for &'static str {
        async fn greet(&self, name: &str, (_, count): (Arc<()>, u8)) -> Box<dyn Display + Send> {
            if name.is_empty() {
                return Box::new(count);
            }
            Box::new(format!("{self}, {name}"))
        }
    }

    #[test]
    fn a_boxed_future_keeps_even_unused_arguments_until_it_ends() {
        let greeter: &dyn Greeter = &"Hello";
        for (name, expected) in [("", "7"), ("world", "Hello, world")] {
            let guard = Arc::new(());
            let mut future = greeter.greet(name, (guard.clone(), 7));
            assert_eq!(Arc::strong_count(&guard), 2);
            let answer = future.as_mut().poll(&mut Context::from_waker(Waker::noop()));
            assert_eq!(answer.map(|text| text.to_string()), Poll::Ready(expected.to_owned()));
            assert_eq!(Arc::strong_count(&guard), 1);
        }
    }
}
