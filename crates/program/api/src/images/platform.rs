//! Parses the platform of `--platform` for `inspect`, `load`, `save` and `push`, which clients send as a JSON object.

use serde::Deserialize;

use crate::error::ApiError;
use crate::http::params::Params;

#[derive(Deserialize)]
struct Platform {
    #[serde(default)]
    os: String,
    #[serde(default)]
    architecture: String,
    #[serde(default)]
    variant: String,
}

/// The request's platform as `os/arch/variant`, if it has one.
pub(super) fn of(params: &Params) -> Result<Option<String>, ApiError> {
    if params.all("platform").len() > 1 {
        return Err(ApiError::invalid("multiple platform parameters not supported"));
    }
    params.optional("platform").as_deref().map(decode).transpose()
}

/// Converts the platform to `os/arch/variant`.
pub(super) fn decode(json: &str) -> Result<String, ApiError> {
    let platform: Platform = swarm_http::json::from_bytes(json.as_bytes())
        .map_err(|error| ApiError::invalid(format!("failed to parse platform: {error}")))?;
    let Platform { os, architecture, variant } = platform;
    if os.is_empty() || architecture.is_empty() {
        return Err(ApiError::invalid("both OS and Architecture must be provided"));
    }
    let separator = if variant.is_empty() { "" } else { "/" };
    Ok(format!("{os}/{architecture}{separator}{variant}"))
}

#[cfg(test)]
mod tests {
    use super::decode;

    #[test]
    fn parses_platforms() {
        for (json, expect) in [
            (r#"{"architecture":"arm64","os":"linux"}"#, "linux/arm64"),
            (r#"{"architecture":"arm","os":"linux","variant":"v7"}"#, "linux/arm/v7"),
        ] {
            assert_eq!(decode(json).expect("a platform"), expect);
        }
        for (json, expect) in [
            ("linux/arm64", "failed to parse platform: "),
            (r#"{"os":"linux"}"#, "both OS and Architecture must be provided"),
        ] {
            let message = decode(json).expect_err("refused").to_string();
            assert!(message.starts_with(expect), "{message}");
        }
    }
}
