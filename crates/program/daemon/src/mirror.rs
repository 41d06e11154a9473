//! Validates mirrors of Docker Hub (`--registry-mirror`) as dockerd does. They may not contain passwords, because
//! `docker info` shows them to everybody.

use anyhow::bail;
use axum::http::Uri;
use swarm_http::url::masked;

/// Validates mirrors and returns them in the form in which they are used and shown.
pub(crate) fn checked(mirrors: &[String]) -> anyhow::Result<Vec<String>> {
    mirrors.iter().map(|mirror| check(mirror)).collect()
}

/// Mirrors moby's `registry.ValidateMirror`, except that a host without a scheme, which dockerd refuses, means HTTPS.
fn check(mirror: &str) -> anyhow::Result<String> {
    let given =
        if mirror.contains("://") { mirror.to_owned() } else { format!("https://{mirror}") };
    let shown = masked(&given);
    if given.contains('@') {
        bail!("invalid mirror: username/password not allowed in URI {shown:?}");
    }
    if given.contains(['?', '#']) {
        bail!("invalid mirror: query or fragment at end of the URI {shown:?}");
    }
    let Ok(uri) = given.parse::<Uri>() else {
        bail!("invalid mirror: {shown:?} is not a valid URI");
    };
    match uri.scheme_str() {
        Some("http" | "https") => Ok(format!("{}/", given.trim_end_matches('/'))),
        scheme => bail!(
            "invalid mirror: unsupported scheme {:?} in {shown:?}: must use either 'https://' or 'http://'",
            scheme.unwrap_or_default()
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::check;

    #[test]
    fn validates_mirrors_as_dockerd_does() {
        for (mirror, expect) in [
            ("https://mirror.example", Ok("https://mirror.example/")),
            ("http://mirror.example:5000/", Ok("http://mirror.example:5000/")),
            ("https://mirror.example/hub", Ok("https://mirror.example/hub/")),
            ("mirror.example:5000", Ok("https://mirror.example:5000/")),
            (
                "https://me:secret@mirror.example",
                Err("username/password not allowed in URI \"https://xxxxx:xxxxx@mirror.example\""),
            ),
            ("https://me:se/cret@mirror.example", Err("username/password not allowed")),
            ("me:secret@mirror.example", Err("username/password not allowed")),
            ("ftp://mirror.example", Err("unsupported scheme \"ftp\" in \"ftp://mirror.example\"")),
            ("https://mirror.example?a=b", Err("query or fragment at end of the URI")),
            ("https://mirror.example/#a", Err("query or fragment at end of the URI")),
            ("https://mirror example", Err("is not a valid URI")),
            ("", Err("is not a valid URI")),
        ] {
            match (check(mirror).map_err(|error| error.to_string()), expect) {
                (Ok(checked), Ok(expect)) => assert_eq!(checked, expect),
                (Err(error), Err(part)) => {
                    assert!(error.contains(part) && !error.contains("cret"), "{error}");
                }
                (got, _) => panic!("{mirror}: {got:?}"),
            }
        }
    }
}
