//! JSON lists that are serialized entry by entry: of thousands of nodes or tasks, only one is converted at a time. The
//! text gets its full capacity after the first entry.

use axum::response::{IntoResponse, Response};
use serde::Serialize;

use super::json::respond;

/// A JSON array.
pub(crate) struct JsonList(Result<Vec<u8>, serde_json::Error>);

impl JsonList {
    pub(crate) fn of<T: Serialize>(items: impl ExactSizeIterator<Item = T>) -> Self {
        Self(write(items))
    }

    /// An array that is serialized already.
    pub(crate) fn from_text(text: Vec<u8>) -> Self {
        Self(Ok(text))
    }
}

impl IntoResponse for JsonList {
    fn into_response(self) -> Response {
        respond(self.0)
    }
}

fn write<T: Serialize>(
    items: impl ExactSizeIterator<Item = T>,
) -> Result<Vec<u8>, serde_json::Error> {
    let mut text = vec![b'['];
    let count = items.len();
    for (index, item) in items.enumerate() {
        if index > 0 {
            text.push(b',');
        }
        serde_json::to_writer(&mut text, &item)?;
        if index == 0 {
            // Entries have similar lengths. Reserve an eighth more for longer ones.
            text.reserve(text.len().saturating_mul(count) / 8 * 9);
        }
    }
    text.push(b']');
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::write;

    #[test]
    fn equals_what_serde_writes() {
        for items in [vec![], vec!["a"], vec!["a", "\"b\"", "c"]] {
            let expect = serde_json::to_vec(&items).expect("JSON");
            assert_eq!(write(items.iter()).expect("JSON"), expect);
        }
    }
}
