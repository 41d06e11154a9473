//! Options of a specification that are not set, which SwarmKit sends as empty texts and lists, and as zeros.

pub(super) fn text(value: &str) -> Option<String> {
    (!value.is_empty()).then(|| value.to_owned())
}

pub(super) fn list(values: &[String]) -> Option<Vec<String>> {
    (!values.is_empty()).then(|| values.to_vec())
}

pub(super) fn number(value: i64) -> Option<i64> {
    (value != 0).then_some(value)
}
