//! The functions that templates can call: those of Go that make sense for text, and SwarmKit's `join`.

use std::cmp::Ordering;

use crate::call_error::{CallError, Cause};
use crate::payload::{self, Sources};
use crate::printf::{WIDTH_MAX, printf};
use crate::tag_functions;
use crate::value::Value;

const NAMES: [&str; 19] = [
    "and", "or", "not", "len", "index", "slice", "print", "println", "printf", "html", "urlquery",
    "eq", "ne", "lt", "le", "gt", "ge", "join", "js",
];

/// The functions that one kind of template has in addition, or instead.
#[derive(Clone, Copy)]
pub(crate) enum Extra<'a> {
    None,
    /// The data of a secret or config.
    Payload(&'a Sources<'a>),
    /// The tag of a log.
    Tag,
}

impl Extra<'_> {
    pub(crate) fn names(self) -> &'static [&'static str] {
        match self {
            Self::None => &[],
            Self::Payload(_) => &payload::FUNCTIONS,
            Self::Tag => &tag_functions::NAMES,
        }
    }
}

/// Whether a function with this name exists.
pub(crate) fn exists(name: &str) -> bool {
    NAMES.contains(&name)
}

/// An upper estimate of the bytes that a call reads or creates.
pub(crate) fn cost(name: &str, arguments: &[Value]) -> usize {
    match (name, arguments) {
        ("and" | "or" | "not" | "len", _) => 0,
        // These look up a key or copy a part of the text.
        ("index" | "slice", [value, keys @ ..]) => {
            let is_sequence = matches!(value, Value::Text(_) | Value::List(_));
            let copied = if is_sequence && name == "slice" { value.bytes() } else { 0 };
            copied + keys.iter().map(Value::bytes).sum::<usize>()
        }
        ("join", [separator, words @ ..]) => {
            separator.bytes() * words.len() + words.iter().map(Value::bytes).sum::<usize>()
        }
        ("printf", [Value::Text(format), values @ ..]) => {
            let pads = format.contains(|c: char| c.is_ascii_digit());
            let padding = if pads { values.len() * WIDTH_MAX } else { 0 };
            format.len() + values.iter().map(Value::bytes).sum::<usize>() + padding
        }
        _ => arguments.iter().map(Value::bytes).sum(),
    }
}

/// Calls a function; errors have Go's wording.
pub(crate) fn call(name: &str, arguments: &[Value]) -> Result<Value, CallError> {
    let wrong_number = |wanted| Err(CallError::argument_count(name, wanted, arguments.len()));
    let failed = |cause| CallError::failed(name, cause);
    match (name, arguments) {
        // The evaluator has already returned if an earlier argument decided the result.
        ("and" | "or", [.., last]) => Ok(last.clone()),
        ("and" | "or" | "index" | "slice" | "printf" | "eq", []) => {
            Err(CallError::NoArguments { function: name.to_owned() })
        }
        ("not", [value]) => Ok(Value::Bool(!value.is_true())),
        ("len", [value]) => length(value).map_err(failed),
        ("not" | "len", _) => wrong_number(1),
        ("index", [value, keys @ ..]) => index(value, keys).map_err(failed),
        ("slice", [value, bounds @ ..]) => slice(value, bounds).map_err(failed),
        ("print", _) => Ok(Value::text(print(arguments))),
        ("println", _) => {
            let words: Vec<String> = arguments.iter().map(Value::print).collect();
            Ok(Value::text(format!("{}\n", words.join(" "))))
        }
        ("printf", [Value::Text(format), rest @ ..]) => Ok(Value::text(printf(format, rest))),
        ("printf", [other, ..]) => {
            Err(CallError::ArgumentType { wanted: "string", got: other.kind() })
        }
        ("html", _) => Ok(Value::text(html(&print(arguments)))),
        ("js", _) => Ok(Value::text(js(&print(arguments)))),
        ("urlquery", _) => Ok(Value::text(url_query(&print(arguments)))),
        ("eq", [_]) => Err(failed(Cause::NothingToCompare)),
        ("eq", [first, others @ ..]) => {
            for other in others {
                if equal(first, other).map_err(failed)? {
                    return Ok(Value::Bool(true));
                }
            }
            Ok(Value::Bool(false))
        }
        ("ne", [a, b]) => equal(a, b).map(|same| Value::Bool(!same)).map_err(failed),
        ("lt" | "le" | "gt" | "ge", [a, b]) => {
            let order = compare(a, b).map_err(failed)?;
            Ok(Value::Bool(match name {
                "lt" => order == Ordering::Less,
                "le" => order != Ordering::Greater,
                "gt" => order == Ordering::Greater,
                _ => order != Ordering::Less,
            }))
        }
        ("join", words) => join(words),
        _ => wrong_number(2),
    }
}

/// Joins the texts; the first argument is the separator.
fn join(words: &[Value]) -> Result<Value, CallError> {
    let mut texts = Vec::new();
    for word in words {
        match word {
            Value::Text(text) => texts.push(&**text),
            other => {
                return Err(CallError::ArgumentType { wanted: "string", got: other.kind() });
            }
        }
    }
    match texts.split_first() {
        Some((separator, rest)) => Ok(Value::text(rest.join(separator))),
        None => Err(CallError::failed("join", Cause::NoSeparator)),
    }
}

fn length(value: &Value) -> Result<Value, Cause> {
    let length = match value {
        Value::Text(text) => text.len(),
        Value::List(items) => items.len(),
        Value::Map(map) => map.entries.len(),
        Value::Nil => return Err(Cause::LengthOfNil),
        other => return Err(Cause::NoLength(other.kind())),
    };
    Ok(Value::Int(i64::try_from(length).unwrap_or(i64::MAX)))
}

/// An entry of a map (empty if missing), an item of a list, or a byte of a text.
fn index(value: &Value, keys: &[Value]) -> Result<Value, Cause> {
    let mut value = value.clone();
    for key in keys {
        value = match (&value, key) {
            (Value::Map(map), Value::Text(key)) => {
                map.entries.get(key).cloned().map_or_else(|| Value::text(""), Value::Text)
            }
            (Value::Map(_), other) => {
                return Err(Cause::KeyType(other.kind()));
            }
            (Value::Text(text), Value::Int(at)) => {
                let byte = usize::try_from(*at).ok().and_then(|at| text.as_bytes().get(at));
                Value::Int(byte.copied().ok_or(Cause::OutOfRange(*at))?.into())
            }
            (Value::List(items), Value::Int(at)) => {
                let item = usize::try_from(*at).ok().and_then(|at| items.get(at));
                Value::Text(item.cloned().ok_or(Cause::OutOfRange(*at))?)
            }
            (Value::Text(_) | Value::List(_), other) => {
                return Err(Cause::IndexType(other.kind()));
            }
            (Value::Nil, _) => return Err(Cause::IndexOfNil),
            (other, _) => return Err(Cause::NotIndexable(other.kind())),
        };
    }
    Ok(value)
}

fn slice(value: &Value, bounds: &[Value]) -> Result<Value, Cause> {
    match value {
        Value::Text(text) => {
            Ok(Value::text(String::from_utf8_lossy(&text.as_bytes()[part(text.len(), bounds)?])))
        }
        Value::List(items) => Ok(Value::List(items[part(items.len(), bounds)?].into())),
        _ => Err(Cause::NotSliceable(value.kind())),
    }
}

fn part(length: usize, bounds: &[Value]) -> Result<std::ops::Range<usize>, Cause> {
    let mut ends = [0, length];
    if bounds.len() > ends.len() {
        return Err(Cause::ThirdBound);
    }
    for (end, bound) in ends.iter_mut().zip(bounds) {
        let Value::Int(number) = bound else {
            return Err(Cause::IndexType(bound.kind()));
        };
        let within = usize::try_from(*number).ok().filter(|at| *at <= length);
        *end = within.ok_or(Cause::OutOfRange(*number))?;
    }
    if ends[0] > ends[1] {
        return Err(Cause::Backwards(ends[0], ends[1]));
    }
    Ok(ends[0]..ends[1])
}

/// Like `fmt.Sprint`: adds a space between two arguments if neither is a text.
fn print(arguments: &[Value]) -> String {
    let mut printed = String::new();
    for (at, value) in arguments.iter().enumerate() {
        let is_text = |value: &Value| matches!(value, Value::Text(_));
        if at > 0 && !is_text(value) && !is_text(&arguments[at - 1]) {
            printed.push(' ');
        }
        value.print_to(&mut printed);
    }
    printed
}

fn equal(a: &Value, b: &Value) -> Result<bool, Cause> {
    match (a, b) {
        (Value::List(_) | Value::Map(_) | Value::Struct(..), _)
        | (_, Value::List(_) | Value::Map(_) | Value::Struct(..)) => Err(Cause::NotComparable),
        (Value::Nil, other) | (other, Value::Nil) => Ok(*other == Value::Nil),
        (a, b) if a.kind() == b.kind() => Ok(a == b),
        _ => Err(Cause::Incompatible),
    }
}

fn compare(a: &Value, b: &Value) -> Result<Ordering, Cause> {
    match (a, b) {
        (Value::Int(a), Value::Int(b)) => Ok(a.cmp(b)),
        (Value::Float(a), Value::Float(b)) => Ok(a.total_cmp(b)),
        (Value::Text(a), Value::Text(b)) => Ok(a.cmp(b)),
        (Value::Int(_) | Value::Float(_) | Value::Text(_), _) => Err(Cause::Incompatible),
        _ => Err(Cause::NotOrdered),
    }
}

fn html(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '\0' => escaped.push('\u{fffd}'),
            '"' => escaped.push_str("&#34;"),
            '\'' => escaped.push_str("&#39;"),
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            other => escaped.push(other),
        }
    }
    escaped
}

fn js(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '\\' => escaped.push_str("\\\\"),
            '\'' => escaped.push_str("\\'"),
            '"' => escaped.push_str("\\\""),
            '<' | '>' | '&' | '=' => escaped.push_str(&format!("\\u{:04X}", u32::from(c))),
            c if c.is_control() => escaped.push_str(&format!("\\u{:04X}", u32::from(c))),
            other => escaped.push(other),
        }
    }
    escaped
}

fn url_query(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for byte in text.bytes() {
        match byte {
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' => {
                escaped.push(char::from(byte));
            }
            b' ' => escaped.push('+'),
            _ => escaped.push_str(&format!("%{byte:02X}")),
        }
    }
    escaped
}
