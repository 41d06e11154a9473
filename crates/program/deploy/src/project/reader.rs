//! Reads Compose's output into the model, and notes every key for which the model has no field.
//!
//! serde skips such keys without a word. This deserializer sees it do so at any depth, so no type of the model has to
//! watch for them. It can't see into `#[serde(flatten)]` or `#[serde(untagged)]`, which the model therefore does without.

use std::cell::RefCell;

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, IntoDeserializer, Visitor};
use serde::{Deserializer, forward_to_deserialize_any};
use serde_json::Value;

/// A value that the API has no form for.
#[derive(Debug, thiserror::Error)]
#[error("{path}: {problem}")]
pub(crate) struct InvalidValue {
    path: String,
    problem: String,
}

/// Where a key stands in the file.
#[derive(Clone, Default)]
pub(crate) struct KeyPath {
    /// For messages, such as `services.web.ports[0].name`.
    pub(crate) text: String,
    /// The keys that lead to it, and the key itself. Names may have dots, so the text can't tell them.
    pub(crate) keys: Vec<String>,
}

/// A value in Compose's output.
struct Reader<'a> {
    value: &'a Value,
    path: KeyPath,
    unread: &'a RefCell<Vec<KeyPath>>,
}

/// Returns the model, and the keys that it has not read.
pub(super) fn read<T: DeserializeOwned>(value: &Value) -> Result<(T, Vec<KeyPath>), InvalidValue> {
    let unread = RefCell::default();
    let reader = Reader { value, path: KeyPath::default(), unread: &unread };
    let model = serde_path_to_error::deserialize(reader).map_err(|error| InvalidValue {
        path: error.path().to_string(),
        problem: error.inner().to_string().replacen("unknown variant", "unknown value", 1),
    })?;
    Ok((model, unread.into_inner()))
}

impl<'a> Reader<'a> {
    fn entry(&self, key: &str, value: &'a Value) -> Self {
        let mut path = self.path.clone();
        path.text =
            if path.keys.is_empty() { key.to_owned() } else { format!("{}.{key}", path.text) };
        path.keys.push(key.to_owned());
        Self { value, path, ..*self }
    }

    fn item(&self, index: usize, value: &'a Value) -> Self {
        let path = KeyPath { text: format!("{}[{index}]", self.path.text), ..self.path.clone() };
        Self { value, path, ..*self }
    }
}

impl<'de> Deserializer<'de> for Reader<'de> {
    type Error = serde_json::Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> serde_json::Result<V::Value> {
        match self.value {
            Value::Object(entries) => visitor.visit_map(MapDeserializer::new(
                entries.iter().map(|(key, value)| (key.as_str(), self.entry(key, value))),
            )),
            Value::Array(items) => visitor.visit_seq(SeqDeserializer::new(
                items.iter().enumerate().map(|(index, value)| self.item(index, value)),
            )),
            scalar => scalar.deserialize_any(visitor),
        }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> serde_json::Result<V::Value> {
        // Compose writes `null` for some keys that the file lacks.
        if !self.value.is_null() {
            self.unread.borrow_mut().push(self.path);
        }
        visitor.visit_unit()
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> serde_json::Result<V::Value> {
        if self.value.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> serde_json::Result<V::Value> {
        self.value.deserialize_enum(name, variants, visitor)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf unit unit_struct newtype_struct seq
        tuple tuple_struct map struct identifier
    }
}

impl<'de> IntoDeserializer<'de, serde_json::Error> for Reader<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}
