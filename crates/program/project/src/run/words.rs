//! Splits the value of `--entrypoint` into words, as Compose does. Pure.

use crate::Error;

/// Quotes and backslashes work as in a shell, and nothing is expanded.
pub(super) fn split(text: &str) -> Result<Vec<String>, Error> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;
    let mut chars = text.chars();
    while let Some(next) = chars.next() {
        match (next, quote) {
            (_, Some(open)) if next == open => quote = None,
            ('\\', None | Some('"')) => word.get_or_insert_default().extend(chars.next()),
            ('\'' | '"', None) => {
                quote = Some(next);
                word.get_or_insert_default();
            }
            (_, None) if next.is_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(next),
        }
    }
    words.extend(word);
    quote.map_or(Ok(words), |_| Err(Error::Entrypoint("a quote is not closed")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_keep_words_together() {
        for (text, expect) in [
            (" sh  -c ", Some(&["sh", "-c"][..])),
            (r#"a 'b "c' "d\"e" f\ g ''"#, Some(&["a", "b \"c", "d\"e", "f g", ""])),
            ("", Some(&[])),
            ("a 'b", None),
        ] {
            let expect = expect.map(|words| Vec::from_iter(words.iter().map(ToString::to_string)));
            assert_eq!(split(text).ok(), expect, "{text}");
        }
    }
}
