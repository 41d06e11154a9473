//! JSON objects with all fields that Docker sends, in Docker's order.
//!
//! Go also writes fields that are not set, and templates such as `{{.Config.User}}` fail if a field is absent. The
//! types that are generated from the API's description omit unset fields.

use serde::ser::{Serialize, SerializeMap, Serializer};
use serde_json::{Map, Value, json};

use crate::error::ApiError;

/// The fields of an object.
pub(crate) type Shape = &'static [(&'static str, Field)];

/// The type of a field, which decides its value if it is not set.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Field {
    /// Omitted.
    Optional,
    Null,
    Text,
    Number,
    Flag,
    /// Two zeros.
    Pair,
    /// An empty object.
    Map,
    /// An object of this shape.
    Object(Shape),
    /// An empty object. Its entries, if there are any, have this shape.
    Each(Shape),
}

/// An object that is serialized in a shape. Fields that the shape lacks follow at the end.
pub(crate) struct Shaped {
    shape: Shape,
    fields: Map<String, Value>,
}

impl Shaped {
    pub(crate) fn new(shape: Shape, object: &impl Serialize) -> Result<Self, ApiError> {
        match serde_json::to_value(object) {
            Ok(Value::Object(fields)) => Ok(Self { shape, fields }),
            Ok(_) => Err(ApiError::system("the response is not an object")),
            Err(error) => Err(ApiError::system(error.to_string())),
        }
    }
}

impl Serialize for Shaped {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        View(Field::Object(self.shape), &self.fields).serialize(serializer)
    }
}

/// A borrowed object and its type.
struct View<'a>(Field, &'a Map<String, Value>);

impl Serialize for View<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self(kind, fields) = self;
        let mut map = serializer.serialize_map(None)?;
        let shape = match kind {
            Field::Object(shape) => *shape,
            _ => &[],
        };
        for (name, field) in shape {
            match fields.get(*name) {
                Some(value) => write(&mut map, name, *field, value)?,
                None => {
                    if let Some(value) = field.unset() {
                        write(&mut map, name, *field, &value)?;
                    }
                }
            }
        }
        let entry = match kind {
            Field::Each(shape) => Field::Object(shape),
            _ => Field::Optional,
        };
        for (name, value) in *fields {
            if !shape.iter().any(|(known, _)| known == name) {
                write(&mut map, name, entry, value)?;
            }
        }
        map.end()
    }
}

fn write<M: SerializeMap>(
    map: &mut M,
    name: &str,
    field: Field,
    value: &Value,
) -> Result<(), M::Error> {
    match (field, value) {
        (Field::Object(_) | Field::Each(_), Value::Object(fields)) => {
            map.serialize_entry(name, &View(field, fields))
        }
        _ => map.serialize_entry(name, value),
    }
}

impl Field {
    fn unset(self) -> Option<Value> {
        Some(match self {
            Self::Optional => return None,
            Self::Null => Value::Null,
            Self::Text => json!(""),
            Self::Number => json!(0),
            Self::Flag => json!(false),
            Self::Pair => json!([0, 0]),
            Self::Map | Self::Object(_) | Self::Each(_) => json!({}),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_unset_fields_as_go_does() {
        const INNER: Shape = &[("User", Field::Text), ("Cmd", Field::Null)];
        const OUTER: Shape = &[
            ("Id", Field::Text),
            ("Size", Field::Optional),
            ("Config", Field::Object(INNER)),
            ("Networks", Field::Each(INNER)),
            ("Tty", Field::Flag),
        ];
        let check = |object: Value, expect: &str| {
            let shaped = Shaped::new(OUTER, &object).expect("an object");
            assert_eq!(serde_json::to_string(&shaped).expect("JSON"), expect);
        };
        check(json!({}), r#"{"Id":"","Config":{"User":"","Cmd":null},"Networks":{},"Tty":false}"#);
        check(
            json!({ "Own": 1, "Tty": true, "Config": { "Cmd": ["a"] }, "Networks": { "a": {} } }),
            r#"{"Id":"","Config":{"User":"","Cmd":["a"]},"Networks":{"a":{"User":"","Cmd":null}},"Tty":true,"Own":1}"#,
        );
        assert!(Shaped::new(OUTER, &1).is_err());
    }
}
