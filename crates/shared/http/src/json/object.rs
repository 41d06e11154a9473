//! A JSON object that keeps the text and the order of its fields until they are read or replaced.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::ser::{Serialize, SerializeMap as _, Serializer};
use serde_json::value::RawValue;

use super::Error;
use super::fields::{Parts, Text, validate};

/// A JSON object. Names match in any letter case; of several equal ones the last counts, and `null` counts as absent.
#[derive(Debug, Clone, Default)]
pub struct Object(Vec<(Arc<str>, Arc<RawValue>)>);

impl Object {
    /// Splits a text that passed [`check`](super::check).
    ///
    /// # Errors
    /// [`Error`], if the text is not an object; `null` is an empty one.
    pub fn from_text(text: &str) -> Result<Self, Error> {
        let text = text.trim_ascii();
        validate(text)?;
        Self::split(text)
    }

    /// Converts a value to an object.
    ///
    /// # Errors
    /// [`Error`], if the value does not serialize to an object.
    pub fn of(value: &impl Serialize) -> Result<Self, Error> {
        Self::split(&serde_json::to_string(value).map_err(Error::new)?)
    }

    fn split(text: &str) -> Result<Self, Error> {
        let members = Text::new(text).members(&"an object")?;
        let owned = |(key, value): (Cow<'_, str>, &str)| Ok((key.into(), raw(value.to_owned())?));
        members.into_iter().map(owned).collect::<Result<_, _>>().map(Self)
    }

    /// Deserializes a type from the fields that are present.
    ///
    /// # Errors
    /// [`Error`], which names the field.
    pub fn read<T: DeserializeOwned>(&self) -> Result<T, Error> {
        let members = self.0.iter().map(|(key, value)| (Cow::Borrowed(&**key), value.get()));
        T::deserialize(Parts(members.collect()))
    }

    /// Reads a field; none if it is absent.
    ///
    /// # Errors
    /// [`Error`], which names the field.
    pub fn get<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, Error> {
        let Some(text) = self.text(name) else { return Ok(None) };
        T::deserialize(Text::new(text)).map(Some).map_err(|error| error.within(name))
    }

    /// Reads a field that is an object; an empty one if the field is absent.
    ///
    /// # Errors
    /// [`Error`], if the field is not an object.
    pub fn object(&self, name: &str) -> Result<Self, Error> {
        let text = self.text(name).unwrap_or("null");
        Self::split(text).map_err(|error| error.within(name))
    }

    /// The names of all fields, as written.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(key, _)| &**key)
    }

    /// Sets a field: replaces it in place, or appends it.
    ///
    /// # Errors
    /// [`Error`], if the value can't be serialized.
    pub fn set(&mut self, name: &str, value: &impl Serialize) -> Result<(), Error> {
        let text = serde_json::to_string(value).map_err(Error::new)?;
        let member = (name.into(), raw(text)?);
        let place = self.0.iter().position(|(key, _)| key.eq_ignore_ascii_case(name));
        self.remove(name);
        self.0.insert(place.unwrap_or(self.0.len()), member);
        Ok(())
    }

    /// Removes a field, in any letter case.
    pub fn remove(&mut self, name: &str) {
        self.0.retain(|(key, _)| !key.eq_ignore_ascii_case(name));
    }

    /// Renames the keys for which `rename` returns a new name.
    pub fn rename_keys(&mut self, rename: impl Fn(&str) -> Option<String>) {
        for (key, _) in &mut self.0 {
            if let Some(name) = rename(key) {
                *key = name.into();
            }
        }
    }

    fn text(&self, name: &str) -> Option<&str> {
        let named = |(key, value): &&(Arc<str>, Arc<RawValue>)| {
            key.eq_ignore_ascii_case(name) && value.get() != "null"
        };
        self.0.iter().rev().find(named).map(|(_, value)| value.get())
    }
}

fn raw(text: String) -> Result<Arc<RawValue>, Error> {
    RawValue::from_string(text).map(Arc::from).map_err(Error::new)
}

impl Serialize for Object {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(self.0.len()))?;
        for (key, value) in &self.0 {
            map.serialize_entry(&**key, &**value)?;
        }
        map.end()
    }
}

/// Formats the object as JSON.
impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&serde_json::to_string(self).map_err(|_| fmt::Error)?)
    }
}
