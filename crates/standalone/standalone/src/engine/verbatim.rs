//! JSON from an engine that is passed on as the engine wrote it, with its keys in the engine's order.

use std::ops::Deref;

use serde::de::{Deserialize, Deserializer, Error as _, MapAccess, SeqAccess, Visitor};
use serde::ser::{Serialize, SerializeMap as _, SerializeSeq as _, Serializer};
use serde_json::Value;
use serde_json::value::RawValue;

/// A JSON value with its original text.
#[derive(Debug, Clone)]
pub(crate) struct Verbatim {
    value: Value,
    text: Box<str>,
}

impl Verbatim {
    /// Combines a value with the text that it was parsed from.
    pub(crate) fn new(value: Value, text: &str) -> Self {
        Self { value, text: text.into() }
    }

    /// The original text.
    pub(crate) fn text(&self) -> &str {
        &self.text
    }
}

impl From<Value> for Verbatim {
    fn from(value: Value) -> Self {
        Self { text: value.to_string().into(), value }
    }
}

impl Deref for Verbatim {
    type Target = Value;

    fn deref(&self) -> &Value {
        &self.value
    }
}

impl<'de> Deserialize<'de> for Verbatim {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let raw = Box::<RawValue>::deserialize(deserializer)?;
        let value = serde_json::from_str(raw.get()).map_err(D::Error::custom)?;
        Ok(Self::new(value, raw.get()))
    }
}

/// A modified copy of a value. It is written with its keys in the order of the original text; new keys come last.
#[derive(Debug)]
pub(crate) struct InOrder {
    value: Value,
    order: Order,
}

impl InOrder {
    pub(crate) fn new(value: Value, text: &str) -> Self {
        // The text was parsed before, so it can be parsed again.
        Self { value, order: serde_json::from_str(text).unwrap_or(Order::None) }
    }
}

impl Serialize for InOrder {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Part { value: &self.value, order: &self.order }.serialize(serializer)
    }
}

/// The order of the keys in a JSON text.
#[derive(Debug)]
enum Order {
    None,
    Keys(Vec<(String, Order)>),
    List(Vec<Order>),
}

struct Part<'p> {
    value: &'p Value,
    order: &'p Order,
}

impl Serialize for Part<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match (self.value, self.order) {
            (Value::Object(members), Order::Keys(keys)) => {
                let mut map = serializer.serialize_map(Some(members.len()))?;
                for (key, order) in keys {
                    if let Some(value) = members.get(key) {
                        map.serialize_entry(key, &Part { value, order })?;
                    }
                }
                let is_new = |key: &String| keys.iter().all(|(known, _)| known != key);
                for (key, value) in members.iter().filter(|(key, _)| is_new(key)) {
                    map.serialize_entry(key, value)?;
                }
                map.end()
            }
            (Value::Array(entries), Order::List(orders)) => {
                let mut list = serializer.serialize_seq(Some(entries.len()))?;
                for (number, value) in entries.iter().enumerate() {
                    // Entries may have been left out. All entries have their keys in the same order.
                    let order = orders.get(number).or(orders.last()).unwrap_or(&Order::None);
                    list.serialize_element(&Part { value, order })?;
                }
                list.end()
            }
            (value, _) => value.serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Order {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(OrderVisitor)
    }
}

struct OrderVisitor;

impl<'de> Visitor<'de> for OrderVisitor {
    type Value = Order;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("JSON")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Order, A::Error> {
        let mut keys: Vec<(String, Order)> = Vec::new();
        while let Some(key) = map.next_key::<String>()? {
            let order = map.next_value()?;
            // Of several equal keys, the last one counts.
            keys.retain(|(known, _)| *known != key);
            keys.push((key, order));
        }
        Ok(Order::Keys(keys))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Order, A::Error> {
        let mut orders = Vec::new();
        while let Some(order) = list.next_element()? {
            orders.push(order);
        }
        Ok(Order::List(orders))
    }

    fn visit_bool<E>(self, _: bool) -> Result<Order, E> {
        Ok(Order::None)
    }

    fn visit_i64<E>(self, _: i64) -> Result<Order, E> {
        Ok(Order::None)
    }

    fn visit_u64<E>(self, _: u64) -> Result<Order, E> {
        Ok(Order::None)
    }

    fn visit_f64<E>(self, _: f64) -> Result<Order, E> {
        Ok(Order::None)
    }

    fn visit_str<E>(self, _: &str) -> Result<Order, E> {
        Ok(Order::None)
    }

    fn visit_unit<E>(self) -> Result<Order, E> {
        Ok(Order::None)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn keys_stay_in_their_order() {
        let text = r#"{"Z":1,"A":{"y":[{"q":null,"b":"x"}],"x":1.5},"M":true}"#;
        let told: Verbatim = serde_json::from_str(text).expect("JSON");
        let written = |value: Value| {
            serde_json::to_string(&InOrder::new(value, told.text())).expect("it can be written")
        };
        assert_eq!(written(Value::clone(&told)), text);
        let mut changed = Value::clone(&told);
        changed["A"]["y"] = json!([{"b": 1, "q": 2}, {"b": 3, "n": 5, "q": 4}]);
        changed["B"] = json!({"d": 1, "c": 2});
        changed.as_object_mut().map(|members| members.remove("M"));
        let expect =
            r#"{"Z":1,"A":{"y":[{"q":2,"b":1},{"q":4,"b":3,"n":5}],"x":1.5},"B":{"c":2,"d":1}}"#;
        assert_eq!(written(changed), expect);
    }
}
