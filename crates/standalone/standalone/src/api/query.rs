//! Parameters of a request, read as the original does: an invalid flag or number is not an error.

use std::collections::BTreeMap;

use serde_json::Value;
use swarm_docker_values::expressions::Expressions;
use swarm_docker_values::filter::{FilterArgs, check_keys};
use swarm_http::percent::{decoded_query, encoded};

use super::reply::Failure;

/// The parameters of a query, each with all its values.
#[derive(Debug, Clone, Default)]
pub(crate) struct Query(BTreeMap<String, Vec<String>>);

/// How many values of a filter are compiled as expressions. This keeps a list fast, whatever its filters.
const PATTERNS_MAX: usize = 20;

impl Query {
    /// Parses the part after the question mark.
    pub(crate) fn read(query: &str) -> Self {
        let mut read: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (key, value) in pairs(query) {
            read.entry(decoded_query(key)).or_default().push(decoded_query(value));
        }
        Self(read)
    }

    /// The first value; empty if there is none.
    pub(crate) fn text(&self, name: &str) -> &str {
        self.all(name).first().map_or("", String::as_str)
    }

    /// All values.
    pub(crate) fn all(&self, name: &str) -> &[String] {
        self.0.get(name).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn flag(&self, name: &str) -> bool {
        let value = self.text(name).trim().to_ascii_lowercase();
        !["", "0", "no", "false", "none"].contains(&value.as_str())
    }

    pub(crate) fn number(&self, name: &str) -> i64 {
        self.text(name).parse().unwrap_or_default()
    }

    /// The filters, which must have one of these names. Unlike [`FilterArgs::parse`], this skips values of a wrong type,
    /// and ignores the booleans of the older form `{"label":{"a":true}}`.
    ///
    /// # Errors
    /// [`Failure`] if they are not valid JSON or have other names.
    pub(crate) fn filters(&self, accepted: &[&str]) -> Result<FilterArgs, Failure> {
        let text = self.text("filters");
        if text.is_empty() {
            return Ok(FilterArgs::default());
        }
        let read: BTreeMap<String, Value> = serde_json::from_str(text)
            .map_err(|error| Failure::internal(format!("invalid filters: {error}")))?;
        let values = |value: Value| match value {
            Value::Array(list) => {
                list.into_iter().filter_map(|item| item.as_str().map(str::to_owned)).collect()
            }
            Value::Object(set) => set.into_iter().map(|(key, _)| key).collect(),
            _ => Vec::new(),
        };
        let filters: FilterArgs =
            read.into_iter().map(|(name, value)| (name, values(value))).collect();
        check_keys(&filters, accepted).map_err(|error| Failure::bad_request(error.to_string()))?;
        Ok(filters)
    }
}

/// The values of a filter, as regular expressions.
pub(super) fn expressions<'a>(filters: &'a FilterArgs, name: &str) -> Expressions<'a> {
    Expressions::with_limit(filters.get(name), PATTERNS_MAX)
}

/// The value of a boolean filter; none if it isn't set. Other values beside a boolean are ignored.
///
/// # Errors
/// [`Failure`] if no value is a boolean, or if both values are given.
pub(super) fn boolean(filters: &FilterArgs, name: &str) -> Result<Option<bool>, Failure> {
    let values = filters.get(name);
    if values.is_empty() {
        return Ok(None);
    }
    let is_true = values.iter().any(|value| value == "true" || value == "1");
    let is_false = values.iter().any(|value| value == "false" || value == "0");
    if is_true == is_false {
        return Err(Failure::bad_request(format!(
            "invalid filter '{name}=[{}]'",
            values.join(" ")
        )));
    }
    Ok(Some(is_true))
}

fn pairs(query: &str) -> impl Iterator<Item = (&str, &str)> {
    let pairs = query.split('&').filter(|pair| !pair.is_empty());
    pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")))
}

/// Replaces the value of one parameter of a query; all others keep their original text.
pub(crate) fn with_value(query: &str, name: &str, value: &str) -> String {
    let others = pairs(query).filter(|(key, _)| decoded_query(key) != name);
    let mut text: Vec<String> = others.map(|(key, value)| format!("{key}={value}")).collect();
    text.push(format!("{name}={}", encoded(value)));
    text.join("&")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_read() {
        let query = Query::read(
            "all=1&size=False&limit=x&filters=%7B%22label%22%3A%5B%22a%3D1%22%5D%7D&all=0",
        );
        assert!(query.flag("all") && !query.flag("size") && !query.flag("none"));
        assert_eq!(query.number("limit"), 0);
        let filters = query.filters(&["label"]).expect("filters");
        assert!(filters.allows_labels(|_| Some("1")));
        assert!(!filters.allows_labels(|_| Some("2")));
        assert!(Query::read("filters=x").filters(&[]).is_err());
        let old = Query::read("filters={\"name\":{\"we\":true}}");
        let old = old.filters(&["name"]).expect("filters");
        assert!(
            expressions(&old, "name").admit("web")
                && !expressions(&old, "name").admit("db")
                && expressions(&old, "id").admit("x")
        );
        let twice = Query::read("names=a&names=b%3A1&x");
        assert_eq!(twice.all("names"), ["a", "b:1"]);
        assert_eq!(with_value("a=1&c=x+y&b", "c", "0/1"), "a=1&b=&c=0%2F1");
    }

    #[test]
    fn values_match_as_expressions_of_a_bounded_size() {
        for (value, name, expect) in [
            ("we", "web-1", true),
            (r"^\\w+-\\w+-\\d+$", "shop-web-1", true),
            ("(", "(", true),
            ("(", "web", false),
            ("((a{1000}){1000}){1000}|web", "web", false),
        ] {
            let query =
                Query::read(&format!("filters={{\"name\":[\"{value}\"]}}").replace('+', "%2B"));
            let filters = query.filters(&["name"]).expect("filters");
            assert_eq!(expressions(&filters, "name").admit(name), expect, "{value}");
        }
    }

    #[test]
    fn flags_are_on_or_off() {
        for (values, expect) in [
            ("[]", Ok(None)),
            (r#"["true"]"#, Ok(Some(true))),
            (r#"["0"]"#, Ok(Some(false))),
            (r#"["yes"]"#, Err("invalid filter 'dangling=[yes]'")),
            (r#"["true","false"]"#, Err("invalid filter 'dangling=[true false]'")),
        ] {
            let query = Query::read(&format!("filters={{\"dangling\":{values}}}"));
            let filters = query.filters(&["dangling"]).expect("filters");
            let said = boolean(&filters, "dangling").map_err(|failure| failure.message);
            assert_eq!(said, expect.map_err(str::to_owned), "{values}");
        }
    }
}
