//! A `serde` deserializer that matches keys to fields as Go's decoder does.
//!
//! `serde_json` splits a text into the texts of its members and parses scalars. This module does the rest: it finds the
//! field that a key refers to, and decides what `null` means. Members are parsed only once their whole object is split,
//! since the last of two equal keys wins. So each byte is scanned once per level of nesting, of which types have few.

use std::borrow::Cow;

use serde::Deserialize;
use serde::de::value::{BorrowedStrDeserializer, CowStrDeserializer};
use serde::de::{self, DeserializeSeed, IgnoredAny, Unexpected, Visitor};
use serde_json::value::RawValue;

use super::Error;

/// Fields of containers that accept a single string in place of a list with one element.
const LISTS_OF_ONE: [&str; 5] = ["CapAdd", "CapDrop", "Cmd", "Entrypoint", "Shell"];

/// The text of a JSON value, without surrounding whitespace.
#[derive(Debug, Clone, Copy)]
pub(super) struct Text<'de> {
    text: &'de str,
    may_be_string: bool,
}

/// The members of an object, in order.
pub(super) type Members<'de> = Vec<(Cow<'de, str>, &'de str)>;

impl<'de> Text<'de> {
    pub(super) fn new(text: &'de str) -> Self {
        Self { text, may_be_string: false }
    }

    fn is_null(self) -> bool {
        self.text == "null"
    }

    /// A `serde_json` deserializer, for values without fields.
    fn plain(self) -> serde_json::Deserializer<serde_json::de::StrRead<'de>> {
        serde_json::Deserializer::from_str(self.text)
    }

    /// The type of this value, for error messages.
    fn unexpected(self) -> Unexpected<'de> {
        match self.text.as_bytes().first() {
            Some(b'{') => Unexpected::Map,
            Some(b'[') => Unexpected::Seq,
            Some(b'"') => Unexpected::Other("string"),
            Some(b't' | b'f') => Unexpected::Other("boolean"),
            Some(b'n') => Unexpected::Other("null"),
            _ => Unexpected::Other("number"),
        }
    }

    /// The members of an object; none for `null`.
    pub(super) fn members(self, expected: &dyn de::Expected) -> Result<Members<'de>, Error> {
        match self.text.as_bytes().first() {
            _ if self.is_null() => Ok(Vec::new()),
            Some(b'{') => read::<Split<'de>>(self.text).map(|split| split.0),
            _ => Err(de::Error::invalid_type(self.unexpected(), expected)),
        }
    }

    fn elements(self, expected: &dyn de::Expected) -> Result<Vec<&'de str>, Error> {
        match self.text.as_bytes().first() {
            _ if self.is_null() => Ok(Vec::new()),
            Some(b'[') => {
                let elements: Vec<&RawValue> = read(self.text)?;
                Ok(elements.into_iter().map(RawValue::get).collect())
            }
            Some(b'"') if self.may_be_string => Ok(vec![self.text]),
            _ => Err(de::Error::invalid_type(self.unexpected(), expected)),
        }
    }
}

/// Parses a text with `serde_json`, without positions in errors.
fn read<'de, T: Deserialize<'de>>(text: &'de str) -> Result<T, Error> {
    serde_json::from_str(text).map_err(without_position)
}

/// Checks that a text is exactly one JSON value, of any type.
pub(super) fn validate(text: &str) -> Result<(), Error> {
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    match values.next() {
        None => return Err(Error::new("got EOF while reading request body")),
        Some(value) => value.map_err(Error::new)?,
    };
    if text[values.byte_offset()..].trim_ascii().is_empty() {
        Ok(())
    } else {
        Err(Error::new("unexpected content after JSON"))
    }
}

/// An object that is split into members, which are not parsed yet.
struct Split<'de>(Members<'de>);

impl<'de> Deserialize<'de> for Split<'de> {
    fn deserialize<D: de::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Keys;

        impl<'de> Visitor<'de> for Keys {
            type Value = Split<'de>;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: de::MapAccess<'de>>(self, mut map: A) -> Result<Split<'de>, A::Error> {
                let mut members = Vec::new();
                while let Some((Key(key), value)) = map.next_entry::<Key<'de>, &'de RawValue>()? {
                    members.push((key, value.get()));
                }
                Ok(Split(members))
            }
        }

        deserializer.deserialize_map(Keys)
    }
}

/// A key, borrowed unless it contains escapes.
#[derive(Deserialize)]
struct Key<'k>(#[serde(borrow)] Cow<'k, str>);

/// Parses scalars with `serde_json`; `null` becomes zero, false or an empty string.
macro_rules! scalars {
    ($($method:ident => $visit:ident($zero:expr),)*) => { $(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            if self.is_null() {visitor.$visit($zero)
} else {self.plain().$method(visitor).map_err(without_position)
}
        }
    )* };
}

/// Removes the line and column from an error: they refer to a part of the text.
fn without_position(error: serde_json::Error) -> Error {
    let text = error.to_string();
    Error::new(text.rsplit_once(" at line ").map_or(text.as_str(), |(message, _)| message))
}

impl<'de> de::Deserializer<'de> for Text<'de> {
    type Error = Error;

    scalars! {
        deserialize_bool => visit_bool(false),
        deserialize_i8 => visit_i8(0),
        deserialize_i16 => visit_i16(0),
        deserialize_i32 => visit_i32(0),
        deserialize_i64 => visit_i64(0),
        deserialize_u8 => visit_u8(0),
        deserialize_u16 => visit_u16(0),
        deserialize_u32 => visit_u32(0),
        deserialize_u64 => visit_u64(0),
        deserialize_f32 => visit_f32(0.0),
        deserialize_f64 => visit_f64(0.0),
        deserialize_str => visit_borrowed_str(""),
        deserialize_string => visit_borrowed_str(""),
    }

    /// Values without a type of their own, such as `serde_json::Value`, are parsed unchanged.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.plain().deserialize_any(visitor).map_err(without_position)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    /// Go's `struct{}`, which accepts any object and ignores its fields.
    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let elements = self.elements(&visitor)?;
        visitor.visit_seq(Elements { rest: elements.into_iter().enumerate() })
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let members = self.members(&visitor)?;
        visitor.visit_map(Entries { rest: members.into_iter(), value: None })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let members = self.members(&"an object")?;
        visitor.visit_map(Fields::of(fields, &members))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let text = if self.is_null() { "\"\"" } else { self.text };
        Self::new(text).plain().deserialize_enum(name, variants, visitor).map_err(without_position)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    serde::forward_to_deserialize_any! {
        char bytes byte_buf unit_struct tuple_struct identifier
    }
}

/// The elements of a list.
struct Elements<'de> {
    rest: std::iter::Enumerate<std::vec::IntoIter<&'de str>>,
}

impl<'de> de::SeqAccess<'de> for Elements<'de> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        let Some((index, text)) = self.rest.next() else { return Ok(None) };
        let read = seed.deserialize(Text::new(text));
        read.map(Some).map_err(|error| error.within(&format!("[{index}]")))
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.rest.len())
    }
}

/// The entries of a map, whose keys are the client's data rather than names of fields.
struct Entries<'de> {
    rest: std::vec::IntoIter<(Cow<'de, str>, &'de str)>,
    value: Option<(Cow<'de, str>, &'de str)>,
}

impl<'de> de::MapAccess<'de> for Entries<'de> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Error> {
        // Some types declare an empty object as a map with `()` for keys: ignore its entries.
        if size_of::<K::Value>() == 0 {
            return Ok(None);
        }
        let Some((key, value)) = self.rest.next() else { return Ok(None) };
        self.value = Some((key.clone(), value));
        seed.deserialize(CowStrDeserializer::new(key)).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Error> {
        let (key, text) = self.value.take().unwrap_or((Cow::Borrowed(""), "null"));
        seed.deserialize(Text::new(text)).map_err(|error| error.within(&key))
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.rest.len())
    }
}

/// The fields of a type that an object has.
struct Fields<'de> {
    rest: std::vec::IntoIter<(&'static str, &'de str)>,
    value: Option<(&'static str, &'de str)>,
}

impl<'de> Fields<'de> {
    fn of(fields: &'static [&'static str], members: &Members<'de>) -> Self {
        let mut found: Vec<Option<&'de str>> = vec![None; fields.len()];
        for (key, value) in members.iter().filter(|(_, value)| *value != "null") {
            if let Some(index) = position(fields, key) {
                found[index] = Some(value);
            }
        }
        let found = fields.iter().zip(found);
        let found: Vec<_> = found.filter_map(|(name, value)| Some((*name, value?))).collect();
        Self { rest: found.into_iter(), value: None }
    }
}

/// The field that a key refers to: an exact match, or else one in another letter case.
fn position(fields: &[&str], key: &str) -> Option<usize> {
    let exact = fields.iter().position(|field| *field == key);
    exact.or_else(|| fields.iter().position(|field| field.eq_ignore_ascii_case(key)))
}

impl<'de> de::MapAccess<'de> for Fields<'de> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Error> {
        let Some((name, value)) = self.rest.next() else { return Ok(None) };
        self.value = Some((name, value));
        seed.deserialize(BorrowedStrDeserializer::new(name)).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Error> {
        let (name, text) = self.value.take().unwrap_or(("", "null"));
        let text = Text { text, may_be_string: LISTS_OF_ONE.contains(&name) };
        seed.deserialize(text).map_err(|error| error.within(name))
    }
}

/// Deserializes a type from members that are already split.
pub(super) struct Parts<'de>(pub(super) Members<'de>);

impl<'de> de::Deserializer<'de> for Parts<'de> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_map(Entries { rest: self.0.into_iter(), value: None })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_map(Fields::of(fields, &self.0))
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}
