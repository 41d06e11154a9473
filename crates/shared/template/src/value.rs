//! The values of expressions, and how Go prints, compares and tests them.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::rc::Rc;

use crate::call_error::FieldError;

/// A value of a template. Clones share large data.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Value {
    Nil,
    Bool(bool),
    Int(i64),
    Float(f64),
    Text(Rc<str>),
    List(Rc<[Rc<str>]>),
    Map(Rc<Map>),
    Struct(Rc<Struct>),
}

/// A map from strings to strings.
#[derive(Debug, PartialEq)]
pub(crate) struct Map {
    pub(crate) entries: BTreeMap<Rc<str>, Rc<str>>,
    bytes: usize,
}

/// A struct with ordered fields.
#[derive(Debug, PartialEq)]
pub(crate) struct Struct {
    /// The type's name in Go.
    name: &'static str,
    pub(crate) fields: Vec<(&'static str, Value)>,
    bytes: usize,
}

impl Value {
    pub(crate) fn text(text: impl Into<Rc<str>>) -> Self {
        Self::Text(text.into())
    }

    pub(crate) fn map(entries: &BTreeMap<String, String>) -> Self {
        let bytes = entries.iter().map(|(key, value)| key.len() + value.len()).sum();
        let shared =
            entries.iter().map(|(key, value)| (key.as_str().into(), value.as_str().into()));
        Self::Map(Rc::new(Map { entries: shared.collect(), bytes }))
    }

    pub(crate) fn record(name: &'static str, fields: Vec<(&'static str, Self)>) -> Self {
        let bytes = fields.iter().map(|(_, value)| value.bytes()).sum();
        Self::Struct(Rc::new(Struct { name, fields, bytes }))
    }

    /// The number of bytes of text that it contains.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Nil | Self::Bool(_) | Self::Int(_) | Self::Float(_) => 0,
            Self::Text(text) => text.len(),
            // Empty items take work too.
            Self::List(items) => items.iter().map(|item| item.len() + 1).sum(),
            Self::Map(map) => map.bytes,
            Self::Struct(record) => record.bytes,
        }
    }

    /// The name of its type in Go.
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Self::Nil => "nil",
            Self::Bool(_) => "bool",
            Self::Int(_) => "int",
            Self::Float(_) => "float64",
            Self::Text(_) => "string",
            Self::List(_) => "[]string",
            Self::Map(_) => "map[string]string",
            Self::Struct(record) => record.name,
        }
    }

    /// Whether `if` treats it as true: neither empty nor zero.
    pub(crate) fn is_true(&self) -> bool {
        match self {
            Self::Nil => false,
            Self::Bool(truth) => *truth,
            Self::Int(number) => *number != 0,
            Self::Float(number) => *number != 0.0,
            Self::Text(text) => !text.is_empty(),
            Self::List(items) => !items.is_empty(),
            Self::Map(map) => !map.entries.is_empty(),
            Self::Struct(_) => true,
        }
    }

    /// Formats the value like `fmt.Print`.
    pub(crate) fn print(&self) -> String {
        let mut printed = String::new();
        self.print_to(&mut printed);
        printed
    }

    /// Appends the output of [`Value::print`].
    pub(crate) fn print_to(&self, printed: &mut String) {
        match self {
            Self::Nil => printed.push_str("<no value>"),
            // Writing to a string cannot fail.
            Self::Bool(truth) => drop(write!(printed, "{truth}")),
            Self::Int(number) => drop(write!(printed, "{number}")),
            Self::Float(number) => drop(write!(printed, "{number}")),
            Self::Text(text) => printed.push_str(text),
            Self::List(items) => printed.extend(["[", &items.join(" "), "]"]),
            Self::Map(map) => {
                printed.push_str("map[");
                for (at, (key, value)) in map.entries.iter().enumerate() {
                    let blank = if at > 0 { " " } else { "" };
                    printed.extend([blank, key, ":", value]);
                }
                printed.push(']');
            }
            Self::Struct(record) => {
                printed.push_str(if record.name.starts_with('*') { "&{" } else { "{" });
                for (at, (_, value)) in record.fields.iter().enumerate() {
                    printed.push_str(if at > 0 { " " } else { "" });
                    value.print_to(printed);
                }
                printed.push('}');
            }
        }
    }

    /// A field of a struct or an entry of a map.
    pub(crate) fn field(&self, name: &str) -> Result<Self, FieldError> {
        match self {
            Self::Struct(record) => {
                let found = record.fields.iter().find(|(field, _)| *field == name);
                let missing = || FieldError::NoField { name: name.to_owned(), kind: record.name };
                found.map(|(_, value)| value.clone()).ok_or_else(missing)
            }
            Self::Map(map) => match map.entries.get(name) {
                Some(value) => Ok(Self::Text(value.clone())),
                None => Err(FieldError::NoEntry(name.to_owned())),
            },
            Self::Nil => Err(FieldError::Nil(name.to_owned())),
            other => Err(FieldError::NoField { name: name.to_owned(), kind: other.kind() }),
        }
    }
}
