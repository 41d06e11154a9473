//! The functions that Docker adds for the tag of a log. Its `join` differs from SwarmKit's.

use std::fmt::Write as _;

use crate::call_error::{CallError, Cause};
use crate::value::Value;

pub(crate) const NAMES: [&str; 8] =
    ["json", "split", "join", "title", "lower", "upper", "pad", "truncate"];
/// What an item of a list takes in memory, besides its text.
const ITEM_BYTES: usize = 32;

/// An upper estimate of the bytes that a call reads or creates.
pub(crate) fn cost(name: &str, arguments: &[Value]) -> usize {
    let read: usize = arguments.iter().map(Value::bytes).sum();
    read.saturating_add(match (name, arguments) {
        ("split", [text, _]) => text.bytes() * ITEM_BYTES,
        ("join", [Value::List(items), separator]) => items.len().saturating_mul(separator.bytes()),
        ("pad", [_, Value::Int(before), Value::Int(after)]) => {
            count(*before).unwrap_or(0).saturating_add(count(*after).unwrap_or(0))
        }
        _ => 0,
    })
}

/// Calls one of [`NAMES`].
pub(crate) fn call(name: &str, arguments: &[Value]) -> Result<Value, CallError> {
    use Value::{Int, List, Text};
    let count = |number: &i64| {
        count(*number).ok_or_else(|| CallError::failed(name, Cause::NegativeCount(*number)))
    };
    Ok(Value::text(match (name, arguments) {
        ("json", [value]) => json(value),
        ("split", [Text(text), Text(separator)]) => {
            // Rust finds an empty separator at both ends too.
            let items =
                text.split(&**separator).filter(|it| !separator.is_empty() || !it.is_empty());
            return Ok(List(items.map(Into::into).collect()));
        }
        ("join", [List(items), Text(separator)]) => items.join(separator),
        ("title", [Text(text)]) => title(text),
        ("lower", [Text(text)]) => text.to_lowercase(),
        ("upper", [Text(text)]) => text.to_uppercase(),
        ("pad", [Text(text), Int(_), Int(_)]) if text.is_empty() => String::new(),
        ("pad", [Text(text), Int(before), Int(after)]) => {
            format!("{}{text}{}", " ".repeat(count(before)?), " ".repeat(count(after)?))
        }
        ("truncate", [Text(text), Int(length)]) => {
            text[..text.floor_char_boundary(count(length)?)].to_owned()
        }
        _ => return Err(mismatch(name, arguments)),
    }))
}

/// Says which arguments the function wants.
fn mismatch(name: &str, arguments: &[Value]) -> CallError {
    let wanted: &[&'static str] = match name {
        "split" => &["string", "string"],
        "join" => &["[]string", "string"],
        "pad" => &["string", "int", "int"],
        "truncate" => &["string", "int"],
        _ => &["string"],
    };
    let mut kinds = wanted.iter().copied().zip(arguments.iter().map(Value::kind));
    match kinds.find(|(wanted, got)| wanted != got).filter(|_| wanted.len() == arguments.len()) {
        Some((wanted, got)) => CallError::ArgumentType { wanted, got },
        None => CallError::argument_count(name, wanted.len(), arguments.len()),
    }
}

fn count(number: i64) -> Option<usize> {
    number.try_into().ok()
}

fn title(text: &str) -> String {
    let mut titled = String::new();
    for word in text.split_inclusive(|c: char| !c.is_alphanumeric() && c != '_') {
        let mut letters = word.chars();
        titled.extend(letters.next().into_iter().flat_map(char::to_uppercase));
        titled.extend(letters);
    }
    titled
}

fn json(value: &Value) -> String {
    let object = |members: Vec<String>| format!("{{{}}}", members.join(","));
    let member = |key: &str, value: String| format!("{}:{value}", quoted(key));
    match value {
        Value::Nil => "null".to_owned(),
        Value::Bool(_) | Value::Int(_) | Value::Float(_) => value.print(),
        Value::Text(text) => quoted(text),
        Value::List(items) => {
            format!("[{}]", items.iter().map(|item| quoted(item)).collect::<Vec<_>>().join(","))
        }
        Value::Map(map) => {
            object(map.entries.iter().map(|(key, value)| member(key, quoted(value))).collect())
        }
        Value::Struct(record) => {
            object(record.fields.iter().map(|(key, value)| member(key, json(value))).collect())
        }
    }
}

fn quoted(text: &str) -> String {
    let mut quoted = String::from('"');
    for c in text.chars() {
        match c {
            '"' | '\\' | '\n' | '\r' | '\t' => quoted.extend(c.escape_default()),
            // Writing to a string cannot fail.
            '\0'..' ' => drop(write!(quoted, "\\u{:04x}", u32::from(c))),
            other => quoted.push(other),
        }
    }
    quoted + "\""
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use crate::{Context, expand_fields};

    #[test]
    fn tags_have_dockers_functions() {
        let labels = BTreeMap::from([("a".to_owned(), "\"<\u{1}\n".to_owned())]);
        let expand = |text| {
            expand_fields(text, "Info", &[("Name", "my_web.1.é")], &[("Labels", &labels)])
                .map_err(|error| error.to_string())
        };
        for (text, expected) in [
            ("{{upper .Name}} {{lower `A`}} {{title .Name}}", "MY_WEB.1.É a My_web.1.É"),
            (
                "{{with split .Name `.`}}{{join . `-`}} {{index . 1}} {{len .}}{{end}}",
                "my_web-1-é 1 3",
            ),
            ("{{split `ab` ``}} {{slice (split .Name `.`) 1}}", "[a b] [1 é]"),
            ("{{range $at, $word := split `a,b` `,`}}{{$at}}{{$word}}{{end}}", "0a1b"),
            ("{{json .Labels}} {{split `a,` `,` | json}}", r#"{"a":"\"<\u0001\n"} ["a",""]"#),
            ("{{pad `a` 1 2}}|{{pad `` 1 2}}|", " a  ||"),
            ("{{truncate .Name 2}} {{truncate .Name 10}} {{truncate `a` 9}}", "my my_web.1. a"),
        ] {
            assert_eq!(expand(text).as_deref(), Ok(expected), "{text}");
        }
        for (text, why) in [
            ("{{join `,` `a`}}", "expected []string; got string"),
            ("{{upper}}", "wrong number of args for upper: want 1 got 0"),
            ("{{truncate .Name -1}}", "negative count"),
            ("{{index (split .Name `.`) 3}}", "index out of range: 3"),
            ("{{pad .Name 9223372036854775807 9223372036854775807}}", "too much"),
        ] {
            assert!(expand(text).is_err_and(|error| error.contains(why)), "{text}");
        }
        assert!(Context::default().expand("{{upper `a`}}").is_err(), "services lack them");
    }
}
