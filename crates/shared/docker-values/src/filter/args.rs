//! The query parameter `filters`, in both of its JSON formats.
//!
//! The API documents `{"name":["a","b"]}`. Old clients, and many current ones, send `{"name":{"a":true}}`. Mirrors
//! moby's `filters.Args`.

use std::collections::HashMap;
use std::ops::Deref;

use serde_json::Value;

use super::Filters;
use crate::error::{Error, Result};

/// The filters of a request. It dereferences to the plain map that the engine takes.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct FilterArgs(Filters);

impl FilterArgs {
    /// Parses the parameter; an empty one filters nothing.
    pub fn parse(text: &str) -> Result<Self> {
        if text.is_empty() {
            return Ok(Self::default());
        }
        let invalid = || Error::invalid("invalid filter");
        let object = match serde_json::from_str(text) {
            Ok(Value::Object(object)) => object,
            Ok(Value::Null) => return Ok(Self::default()),
            _ => return Err(invalid()),
        };
        let mut map = Filters::new();
        for (key, value) in object {
            map.insert(key, values_of(value).ok_or_else(invalid)?);
        }
        Ok(Self(map))
    }

    /// Adds a value to a key.
    pub fn add(&mut self, key: &str, value: String) {
        self.0.entry(key.to_owned()).or_default().push(value);
    }

    /// The values of a key, none if it is absent.
    pub fn get(&self, key: &str) -> &[String] {
        super::values(&self.0, key)
    }

    /// The values of a key, owned.
    pub fn list(&self, key: &str) -> Vec<String> {
        self.get(key).to_vec()
    }

    /// The `key=value` pairs of a key such as `label`; a pair without `=` has an empty value.
    pub fn pairs(&self, key: &str) -> HashMap<String, String> {
        let split = |text: &String| match text.split_once('=') {
            Some((key, value)) => (key.to_owned(), value.to_owned()),
            None => (text.clone(), String::new()),
        };
        self.get(key).iter().map(split).collect()
    }

    /// Whether an object has all labels of the filter `label`, and none of `label!`. `lookup` gives the value of one of
    /// its labels.
    pub fn allows_labels<'a>(&self, lookup: impl Fn(&str) -> Option<&'a str>) -> bool {
        super::allows_labels(&self.0, lookup)
    }

    /// Like [`allows_labels`](Self::allows_labels), for labels in a map.
    pub fn allows_label_map(&self, labels: Option<&HashMap<String, String>>) -> bool {
        self.allows_labels(|name| labels?.get(name).map(String::as_str))
    }

    /// Whether a key has no values, or `test` accepts one of them.
    pub fn admits(&self, key: &str, test: impl Fn(&str) -> bool) -> bool {
        let values = self.get(key);
        values.is_empty() || values.iter().any(|value| test(value))
    }

    /// Whether a key has no values, or one of them equals the given one.
    pub fn allows(&self, key: &str, value: &str) -> bool {
        self.admits(key, |wanted| wanted == value)
    }

    /// The plain map.
    pub fn into_map(self) -> Filters {
        self.0
    }
}

impl Deref for FilterArgs {
    type Target = Filters;

    fn deref(&self) -> &Filters {
        &self.0
    }
}

impl FromIterator<(String, Vec<String>)> for FilterArgs {
    fn from_iter<I: IntoIterator<Item = (String, Vec<String>)>>(filters: I) -> Self {
        Self(filters.into_iter().collect())
    }
}

fn values_of(value: Value) -> Option<Vec<String>> {
    match value {
        Value::Null => Some(Vec::new()),
        Value::Array(values) => values
            .into_iter()
            .map(|value| match value {
                Value::String(text) => Some(text),
                _ => None,
            })
            .collect(),
        Value::Object(map) => map
            .into_iter()
            .filter(|(_, on)| *on != Value::Bool(false))
            .map(|(key, on)| on.is_boolean().then_some(key))
            .collect(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_both_formats_and_refuses_others() {
        let check = |text: &str, expected: std::result::Result<&[&str], &str>| {
            let got = FilterArgs::parse(text)
                .and_then(|f| {
                    super::super::check_keys(&f, &["name", "label"]).map(|()| f.list("name"))
                })
                .map_err(|error| error.to_string());
            let expected = expected
                .map(|v| v.iter().map(|s| (*s).to_owned()).collect::<Vec<_>>())
                .map_err(str::to_owned);
            assert_eq!(got, expected, "{text}");
        };
        check("", Ok(&[]));
        check("{}", Ok(&[]));
        check(r#"{"name":["a","b"]}"#, Ok(&["a", "b"]));
        check(r#"{"name":{"a":true,"b":false}}"#, Ok(&["a"]));
        check(r#"{"foo":["a"]}"#, Err("invalid filter 'foo'"));
        check("[]", Err("invalid filter"));
        check("{", Err("invalid filter"));
        check(r#"{"name":"a"}"#, Err("invalid filter"));
        check(r#"{"name":[1]}"#, Err("invalid filter"));
        check(r#"{"name":{"a":"x"}}"#, Err("invalid filter"));
    }
}
