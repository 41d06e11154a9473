//! `WWW-Authenticate`: how a registry wants clients to authenticate.

use reqwest::header::{HeaderMap, WWW_AUTHENTICATE};

/// The authentication that a registry requires.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Challenge {
    /// A name and password in each request.
    Basic,
    /// A token from a token service.
    Bearer {
        /// The token service's URL.
        realm: String,
        /// The registry's name at the token service.
        service: Option<String>,
        /// What the token must allow for the refused request.
        scope: Option<String>,
    },
}

impl Challenge {
    /// The first challenge that is supported.
    pub(super) fn of(headers: &HeaderMap) -> Option<Self> {
        let values = headers.get_all(WWW_AUTHENTICATE).iter();
        values.filter_map(|value| Self::parse(value.to_str().ok()?)).next()
    }

    fn parse(text: &str) -> Option<Self> {
        let (scheme, rest) = text.trim().split_once(' ').unwrap_or((text.trim(), ""));
        if scheme.eq_ignore_ascii_case("basic") {
            return Some(Self::Basic);
        }
        let parameters = parameters(rest);
        let parameter = |name: &str| {
            let found = parameters.iter().find(|(own, _)| own.eq_ignore_ascii_case(name));
            found.map(|(_, value)| value.clone())
        };
        let realm = parameter("realm").filter(|_| scheme.eq_ignore_ascii_case("bearer"))?;
        Some(Self::Bearer { realm, service: parameter("service"), scope: parameter("scope") })
    }
}

/// Parses `name=value, name="value with \" in it"`.
fn parameters(text: &str) -> Vec<(String, String)> {
    let mut found = Vec::new();
    let mut rest = text;
    while let Some((name, after)) = rest.split_once('=') {
        let name = name.trim_matches([' ', ',']).to_owned();
        let mut value = String::new();
        let mut characters = after.chars();
        if after.starts_with('"') {
            characters.next();
            while let Some(c) = characters.next().filter(|c| *c != '"') {
                value.extend(if c == '\\' { characters.next() } else { Some(c) });
            }
        } else {
            value.extend(characters.by_ref().take_while(|c| *c != ','));
        }
        rest = characters.as_str();
        found.push((name, value));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn challenges_are_read() {
        let bearer = |realm: &str, service: Option<&str>, scope: Option<&str>| {
            Some(Challenge::Bearer {
                realm: realm.to_owned(),
                service: service.map(str::to_owned),
                scope: scope.map(str::to_owned),
            })
        };
        for (text, expect) in [
            ("Basic realm=\"x\"", Some(Challenge::Basic)),
            ("basic", Some(Challenge::Basic)),
            (
                r#"Bearer realm="https://a.example/token",service="r.example",scope="repository:a:pull,push""#,
                bearer(
                    "https://a.example/token",
                    Some("r.example"),
                    Some("repository:a:pull,push"),
                ),
            ),
            (r#"bearer service=s, Realm="a\"b""#, bearer("a\"b", Some("s"), None)),
            ("Bearer service=s", None),
            ("Negotiate", None),
            ("Bearer realm=\"open", bearer("open", None, None)),
            ("", None),
        ] {
            assert_eq!(Challenge::parse(text), expect, "{text}");
        }
    }
}
