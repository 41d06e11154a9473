//! Checks the image of a service, which managers neither resolve nor normalize.
//!
//! It differs from [`Reference::parse`](crate::reference::Reference::parse) in that a digest may have any algorithm,
//! and the limit of the length applies to the name as it is written.

use crate::grammar::{
    is_digest_value, is_domain, is_identifier, is_path_component, is_port, is_tag,
    looks_like_domain,
};
use crate::reference::split_tag;

const NAME_LEN_MAX: usize = 255;
const SHA256_DIGITS: usize = 64;

/// Whether the text has the form `[host[:port]/]path[:tag][@algorithm:digest]`.
pub fn is_service_image(text: &str) -> bool {
    let (named, digest) = match text.split_once('@') {
        Some((named, digest)) => (named, Some(digest)),
        None => (text, None),
    };
    let (name, tag) = split_tag(named);
    is_name(name) && tag.is_none_or(is_tag) && digest.is_none_or(is_digest) && !is_identifier(text)
}

fn is_name(name: &str) -> bool {
    let path = match name.split_once('/') {
        Some((first, path)) if looks_like_domain(first) => {
            // Managers also accept an empty IPv6 address, which no engine can pull from.
            if !is_domain(first) && !first.strip_prefix("[]:").is_some_and(is_port) {
                return false;
            }
            path
        }
        _ => name,
    };
    name.len() <= NAME_LEN_MAX && path.split('/').all(is_path_component)
}

fn is_digest(digest: &str) -> bool {
    let Some((algorithm, value)) = digest.split_once(':') else { return false };
    let is_algorithm = algorithm.starts_with(|c: char| c.is_ascii_alphabetic())
        && algorithm.chars().all(|c| c.is_ascii_alphanumeric() || "+.-_".contains(c));
    is_algorithm
        && is_digest_value(value)
        && (algorithm != "sha256" || value.len() == SHA256_DIGITS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recognizes_references() {
        let digest = format!("alpine@sha256:{}", "0f".repeat(32));
        let tagged = format!("host:5000/a/b:1.2@sha256:{}", "0f".repeat(32));
        for good in [
            "alpine",
            "alpine:latest",
            "library/alpine:3.18",
            "localhost/app",
            "localhost:5000/app:v1",
            "registry.example.com/team/app",
            "a_b/c__d/e-f--g.h",
            "app:V_1.0-rc",
            "Host/app",
            "[::1]:5000/app",
            digest.as_str(),
            tagged.as_str(),
        ] {
            assert!(is_service_image(good), "{good}");
        }
        let id = "0f".repeat(32);
        for bad in [
            "",
            ":tag",
            "Alpine",
            "alpine:",
            "alpine:-x",
            "a//b",
            "/a",
            "a/",
            "a___b",
            "a..b",
            "-a",
            "a b",
            "alpine@sha256:12",
            "alpine@",
            "host:port/app",
            "ho_st.x/",
            id.as_str(),
        ] {
            assert!(!is_service_image(bad), "{bad}");
        }
    }
}
