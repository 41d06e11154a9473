//! Templates over a flat set of fields, such as the tag of a container's log.

use std::collections::BTreeMap;

use crate::budget::Budget;
use crate::functions::Extra;
use crate::value::Value;
use crate::{Error, Expander};

/// Expands a text that refers to these texts and maps, with Docker's functions for tags. Errors call their type `name`.
///
/// # Errors
/// Go's message if the template is malformed or refers to something that does not exist.
pub fn expand_fields(
    text: &str,
    name: &'static str,
    texts: &[(&'static str, &str)],
    maps: &[(&'static str, &BTreeMap<String, String>)],
) -> Result<String, Error> {
    let texts = texts.iter().map(|(field, text)| (*field, Value::text(*text)));
    let fields = texts.chain(maps.iter().map(|(field, map)| (*field, Value::map(map))));
    Expander { root: Value::record(name, fields.collect()), budget: Budget::default() }
        .expand_with(text, Extra::Tag)
}
