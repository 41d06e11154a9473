//! Values that are checked as they are read. Each is written in the form that a stack file needs.

use std::fmt;
use std::marker::PhantomData;
use std::net::IpAddr;

use serde::de::value::MapAccessDeserializer;
use serde::de::{self, IntoDeserializer as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use swarm_base::Span;
use swarm_docker_values::parse_size;

use super::text_of;

#[derive(Debug, thiserror::Error)]
#[error("{text:?} must be {expected}")]
pub(crate) struct Malformed {
    text: String,
    expected: &'static str,
}

/// A string or a number. Compose writes some numbers as strings, and its versions differ in which.
#[derive(Clone, PartialEq, Deserialize, Serialize)]
#[serde(from = "Value")]
pub(crate) struct Text(pub(crate) String);

#[derive(Clone, Deserialize, Serialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Duration {
    text: String,
    nanoseconds: i64,
}

/// Zero and less mean no limit.
#[derive(Clone, Copy, PartialEq, Deserialize)]
#[serde(try_from = "Text")]
pub(crate) struct Bytes(pub(crate) i64);

/// Zero and less mean no limit.
#[derive(Clone, Copy, PartialEq, Deserialize)]
#[serde(try_from = "Text")]
pub(crate) struct Cpus(pub(crate) f64);

/// Compose writes it as a number, or as a string of octal digits.
#[derive(Clone, Copy, PartialEq, Deserialize, Serialize)]
#[serde(try_from = "Value")]
pub(crate) struct FileMode(pub(crate) u32);

/// An address in the file's own spelling, since another would replace the tasks.
#[derive(Clone, Deserialize, Serialize)]
#[serde(try_from = "String")]
pub(crate) struct Nameserver(String);

/// A string or a number, or an object with keys.
#[derive(Clone, Serialize)]
#[serde(untagged)]
pub(crate) enum Syntax<S, L> {
    Short(S),
    Long(L),
}

impl From<Value> for Text {
    fn from(value: Value) -> Self {
        Self(text_of(&value))
    }
}

impl Duration {
    pub(crate) fn nanoseconds(&self) -> i64 {
        self.nanoseconds
    }
}

impl TryFrom<String> for Duration {
    type Error = Malformed;

    fn try_from(text: String) -> Result<Self, Malformed> {
        let span = Span::parse(&text).ok().filter(|span| !span.is_negative);
        match span.and_then(|span| span.length.as_nanos().try_into().ok()) {
            Some(nanoseconds) => Ok(Self { text, nanoseconds }),
            None => Err(Malformed { text, expected: "a duration such as 1m30s" }),
        }
    }
}

impl From<Duration> for String {
    fn from(duration: Duration) -> Self {
        duration.text
    }
}

impl TryFrom<Text> for Bytes {
    type Error = Malformed;

    fn try_from(Text(text): Text) -> Result<Self, Malformed> {
        let count = parse_size(&text).and_then(|bytes| bytes.try_into().ok());
        let count = count.or_else(|| text.parse().ok().filter(|count| *count <= 0));
        count.map(Self).ok_or(Malformed { text, expected: "an amount such as 64m" })
    }
}

impl Serialize for Bytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

impl Cpus {
    pub(crate) fn billionths(self) -> i64 {
        (self.0 * 1e9).round() as i64
    }
}

impl TryFrom<Text> for Cpus {
    type Error = Malformed;

    fn try_from(Text(text): Text) -> Result<Self, Malformed> {
        let cpus = text.parse().ok().map(Self);
        let cpus = cpus.filter(|cpus| cpus.0.is_finite() && cpus.billionths() < i64::MAX);
        cpus.ok_or(Malformed { text, expected: "a number such as 0.5" })
    }
}

impl Serialize for Cpus {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

impl TryFrom<Value> for FileMode {
    type Error = Malformed;

    fn try_from(value: Value) -> Result<Self, Malformed> {
        let text = text_of(&value);
        let mode = u32::from_str_radix(&text, if value.is_string() { 8 } else { 10 });
        mode.map(Self).map_err(|_| Malformed { text, expected: "a mode such as 0440" })
    }
}

impl TryFrom<String> for Nameserver {
    type Error = Malformed;

    fn try_from(text: String) -> Result<Self, Malformed> {
        match text.parse::<IpAddr>() {
            Ok(_) => Ok(Self(text)),
            Err(_) => Err(Malformed { text, expected: "an IP address" }),
        }
    }
}

/// The derived form would hide unknown keys of the long syntax from the reader.
impl<'de, S: Deserialize<'de>, L: Deserialize<'de>> Deserialize<'de> for Syntax<S, L> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(SyntaxVisitor(PhantomData))
    }
}

struct SyntaxVisitor<S, L>(PhantomData<(S, L)>);

impl<'de, S: Deserialize<'de>, L: Deserialize<'de>> Visitor<'de> for SyntaxVisitor<S, L> {
    type Value = Syntax<S, L>;

    fn expecting(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str("the short or the long syntax")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Self::Value, E> {
        S::deserialize(text.into_deserializer()).map(Syntax::Short)
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<Self::Value, E> {
        S::deserialize(number.into_deserializer()).map(Syntax::Short)
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<Self::Value, E> {
        S::deserialize(number.into_deserializer()).map(Syntax::Short)
    }

    fn visit_map<A: MapAccess<'de>>(self, entries: A) -> Result<Self::Value, A::Error> {
        L::deserialize(MapAccessDeserializer::new(entries)).map(Syntax::Long)
    }
}

/// The published number, or the first of a range. Compose needs a range for replicas, which share one port in a swarm.
pub(super) fn first_port<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<u16>, D::Error> {
    let Text(text) = Text::deserialize(deserializer)?;
    match text.split('-').next().filter(|first| !first.is_empty()).map(str::parse) {
        None | Some(Ok(0)) => Ok(None),
        Some(Ok(number)) => Ok(Some(number)),
        Some(Err(_)) => Err(de::Error::custom(Malformed { text, expected: "a port" })),
    }
}

/// A size that a stack file has as a number.
pub(super) fn size<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<i64>, D::Error> {
    Bytes::deserialize(deserializer).map(|Bytes(count)| Some(count))
}
