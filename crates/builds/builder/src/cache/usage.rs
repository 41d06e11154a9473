//! A cache entry as clients see it, and BuildKit's filters for such entries.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use regex::Regex;
use swarm_base::error::{Error, Result};

use super::record::Record;

/// An entry of the cache.
#[derive(Debug, Clone)]
pub struct Usage {
    /// Its ID.
    pub id: String,
    /// The entry that it builds on.
    pub parent: Option<String>,
    /// BuildKit's name for its type.
    pub kind: &'static str,
    /// What made it.
    pub description: String,
    /// The size of its files.
    pub size_bytes: u64,
    /// When it was made.
    pub created: SystemTime,
    /// When a build last needed it.
    pub last_used: SystemTime,
    /// How often builds needed it.
    pub use_count: u64,
    /// Whether a build holds it.
    pub is_in_use: bool,
    /// Whether it is the layer of an image, so that removing it frees nothing.
    pub is_shared: bool,
    /// Whether builds change it.
    pub is_mutable: bool,
}

/// Alternatives, each with conditions that must all hold. Without alternatives, everything matches.
pub(super) struct Filters(Vec<Vec<(Field, Test)>>);

/// Reads a field; `None` if it is absent or false.
type Field = fn(&Usage) -> Option<&str>;

enum Test {
    IsPresent,
    Equals(String),
    Differs(String),
    Matches(Regex),
}

impl Usage {
    pub(super) fn of(id: &str, record: &Record, is_in_use: bool, is_shared: bool) -> Self {
        let time = |nanos| UNIX_EPOCH + Duration::from_nanos(nanos);
        Self {
            id: id.to_owned(),
            parent: record.parent.clone(),
            kind: record.kind.name(),
            description: record.description.clone(),
            size_bytes: record.size_bytes,
            created: time(record.created),
            last_used: time(record.last_used),
            use_count: record.use_count,
            is_in_use,
            is_shared,
            is_mutable: record.kind.is_mutable(),
        }
    }

    /// Whether one of the filters matches. Each has conditions such as `type==regular,id~=^a`.
    pub fn matches(&self, filters: &[String]) -> Result<bool> {
        Ok(Filters::parse(filters)?.matches(self))
    }
}

impl Filters {
    pub(super) fn parse(filters: &[String]) -> Result<Self> {
        let conditions =
            |text: &String| text.split(',').filter(|it| !it.is_empty()).map(condition).collect();
        filters.iter().map(conditions).collect::<Result<_>>().map(Self)
    }

    pub(super) fn matches(&self, usage: &Usage) -> bool {
        let holds = |(field, test): &(Field, Test)| match (field(usage), test) {
            (value, Test::IsPresent) => value.is_some(),
            (value, Test::Equals(wanted)) => value.unwrap_or("false") == wanted,
            (value, Test::Differs(unwanted)) => value.unwrap_or("false") != unwanted,
            (value, Test::Matches(pattern)) => value.is_some_and(|value| pattern.is_match(value)),
        };
        self.0.is_empty() || self.0.iter().any(|conditions| conditions.iter().all(holds))
    }
}

fn condition(text: &str) -> Result<(Field, Test)> {
    let invalid = |why: &str| Error::invalid(format!("invalid filter {text:?}: {why}"));
    let (name, rest) = text.split_at(text.find(['=', '!', '~']).unwrap_or(text.len()));
    let field: Field = match name {
        "id" => |usage| Some(&usage.id),
        "parent" | "parents" => |usage| usage.parent.as_deref(),
        "type" => |usage| Some(usage.kind),
        "description" => |usage| Some(&usage.description),
        "inuse" => |usage| usage.is_in_use.then_some("true"),
        "mutable" => |usage| usage.is_mutable.then_some("true"),
        "immutable" => |usage| (!usage.is_mutable).then_some("true"),
        "shared" => |usage| usage.is_shared.then_some("true"),
        "private" => |usage| (!usage.is_shared).then_some("true"),
        _ => return Err(invalid("no such field")),
    };
    let (operator, value) = rest.split_at_checked(2).unwrap_or((rest, ""));
    let value = value.trim_matches('"');
    let test = match operator {
        "" => Test::IsPresent,
        "==" => Test::Equals(value.to_owned()),
        "!=" => Test::Differs(value.to_owned()),
        "~=" => Test::Matches(Regex::new(value).map_err(|_| invalid("no regular expression"))?),
        _ => return Err(invalid("the operators are ==, != and ~=")),
    };
    Ok((field, test))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(filters: &[&str]) -> Result<bool> {
        let usage = Usage {
            id: "abc".to_owned(),
            parent: None,
            kind: "regular",
            description: "mount / from exec a=b".to_owned(),
            size_bytes: 10,
            created: UNIX_EPOCH,
            last_used: UNIX_EPOCH,
            use_count: 1,
            is_in_use: true,
            is_shared: false,
            is_mutable: false,
        };
        let filters: Vec<String> = filters.iter().map(ToString::to_string).collect();
        usage.matches(&filters)
    }

    #[test]
    fn all_conditions_of_any_one_filter_must_hold() {
        for (filters, expect) in [
            (&[][..], true),
            (&[""], true),
            (&["id==abc"], true),
            (&["id==\"abc\""], true),
            (&["id==ab"], false),
            (&["id!=abc"], false),
            (&["id~=b"], true),
            (&["id~=^b"], false),
            (&["description~=a=b$"], true),
            (&["parent"], false),
            (&["parents~=.*"], false),
            (&["parent!=abc"], true),
            (&["inuse,private,immutable"], true),
            (&["shared==false,inuse==true"], true),
            (&["type==regular,mutable"], false),
            (&["mutable", "type==regular"], true),
            (&["mutable", "shared"], false),
        ] {
            assert_eq!(check(filters).unwrap(), expect, "{filters:?}");
        }
    }

    #[test]
    fn a_malformed_filter_is_refused_even_beside_one_that_matches() {
        for (filter, why) in [
            ("size==1", "no such field"),
            ("==abc", "no such field"),
            ("id=abc", "the operators are ==, != and ~="),
            ("id=", "the operators are ==, != and ~="),
            ("id=é", "the operators are ==, != and ~="),
            ("id~=(", "no regular expression"),
        ] {
            let error = check(&["inuse", filter]).unwrap_err();
            assert_eq!(error.to_string(), format!("invalid filter {filter:?}: {why}"));
        }
    }
}
