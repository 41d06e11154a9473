//! Splits the arguments of an instruction into words. Variables stay as they are.

use serde_json::Value;

use crate::error::{Result, refuse};

/// The first word, and the rest without the space around it.
pub(crate) fn first(text: &str) -> (&str, &str) {
    let text = text.trim();
    text.split_once(is_space).map_or((text, ""), |(word, rest)| (word, rest.trim_start()))
}

/// Splits at whitespace outside quotes and `${…}`. The words keep their quotes and escapes.
pub(crate) fn quoted(text: &str, escape: char) -> Vec<&str> {
    let mut quote = None;
    let mut is_escaped = false;
    let mut follows_dollar = false;
    let mut braces = 0usize;
    let words = text.split(|c: char| {
        let opens = std::mem::replace(&mut follows_dollar, c == '$' && !is_escaped);
        match (quote, c) {
            _ if is_escaped => is_escaped = false,
            (None | Some('"'), c) if c == escape => is_escaped = true,
            (None, '"' | '\'') => quote = Some(c),
            (Some(open), c) if c == open => quote = None,
            (None, '{') if opens => braces += 1,
            (None, '}') => braces = braces.saturating_sub(1),
            (None, c) => return c.is_whitespace() && braces == 0,
            (Some(_), _) => {}
        }
        false
    });
    words.filter(|word| !word.is_empty()).collect()
}

/// Splits at all whitespace.
pub(crate) fn plain(text: &str) -> Vec<String> {
    text.split(is_space).filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

/// The strings of a JSON array; none if the text is no JSON array.
pub(crate) fn json(text: &str) -> Result<Option<Vec<String>>> {
    let Ok(values) = serde_json::from_str::<Vec<Value>>(text) else { return Ok(None) };
    let string = |value| match value {
        Value::String(text) => Ok(text),
        _ => refuse("when using JSON array syntax, arrays must be comprised of strings only"),
    };
    values.into_iter().map(string).collect::<Result<_>>().map(Some)
}

/// A JSON array, or words.
pub(crate) fn list(text: &str) -> Result<Vec<String>> {
    Ok(json(text)?.unwrap_or_else(|| plain(text)))
}

/// The fields of one line of CSV, as in `--mount`.
pub(crate) fn fields(text: &str) -> Result<Vec<String>> {
    let mut fields = Vec::new();
    let mut field = String::new();
    let mut is_quoted = false;
    let mut rest = text.chars().peekable();
    while let Some(c) = rest.next() {
        match c {
            '"' if is_quoted && rest.next_if_eq(&'"').is_some() => field.push(c),
            '"' if is_quoted || field.is_empty() => is_quoted = !is_quoted,
            ',' if !is_quoted => fields.push(std::mem::take(&mut field)),
            c => field.push(c),
        }
    }
    if is_quoted {
        return refuse(format!("failed to parse csv: missing \" in {text:?}"));
    }
    fields.push(field);
    Ok(fields)
}

fn is_space(c: char) -> bool {
    c.is_ascii_whitespace() || c == '\x0b'
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn splits_words_and_fields() {
        assert_eq!(
            quoted(r#" a="b c"  d\ e ${F:-g h} '"' \${ x"#, '\\'),
            [r#"a="b c""#, r"d\ e", "${F:-g h}", "'\"'", r"\${", "x"]
        );
        assert_eq!(fields(r#"a=1,"b=2,""3""",c"#).unwrap(), ["a=1", r#"b=2,"3""#, "c"]);
        assert!(fields("\"a").is_err());
    }
}
