//! Hides credentials in URLs that are shown to users.

use std::borrow::Cow;

/// Replaces the user and password in a URL with `xxxxx`, as Docker does for proxies. The URL may be invalid.
///
/// Everything before the last `@` is hidden: an unescaped slash in a password must not reveal the rest of it.
pub fn masked(url: &str) -> Cow<'_, str> {
    let (before, rest) = match url.find("://") {
        Some(at) => url.split_at(at + 3),
        None => ("", url),
    };
    match rest.rsplit_once('@') {
        Some((_, after)) => format!("{before}xxxxx:xxxxx@{after}").into(),
        None => url.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::masked;

    #[test]
    fn hides_passwords() {
        for (url, expect) in [
            ("http://proxy:3128", "http://proxy:3128"),
            ("http://me:secret@proxy:3128/", "http://xxxxx:xxxxx@proxy:3128/"),
            ("https://token@proxy", "https://xxxxx:xxxxx@proxy"),
            ("me:secret@proxy:3128", "xxxxx:xxxxx@proxy:3128"),
            ("http://me:se/cr@et@proxy", "http://xxxxx:xxxxx@proxy"),
            ("localhost,10.0.0.0/8", "localhost,10.0.0.0/8"),
            ("", ""),
        ] {
            assert_eq!(masked(url), expect, "{url}");
        }
    }
}
