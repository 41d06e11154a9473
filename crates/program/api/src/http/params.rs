//! Query parameters, parsed as leniently as Docker does.
//!
//! Mirrors moby's `httputils` form helpers.

use axum::extract::FromRequestParts;
use http::request::Parts;
use swarm_docker_values::filter::check_keys;
use swarm_http::percent;
use swarm_http::request_line::long_query;

use crate::Filters;
use crate::error::ApiError;

/// The query parameters of a request, in their order.
#[derive(Debug, Default, Clone)]
pub(crate) struct Params(Vec<(String, String)>);

impl<S: Sync> FromRequestParts<S> for Params {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        let long =
            long_query(&parts.extensions).map_err(|error| ApiError::invalid(error.to_string()))?;
        let query = long.or(parts.uri.query()).unwrap_or_default();
        Ok(Self(query.split('&').filter(|pair| !pair.is_empty()).map(decoded).collect()))
    }
}

impl Params {
    /// The first value of a key, empty if it is absent.
    pub(crate) fn get(&self, key: &str) -> &str {
        self.0.iter().find(|(k, _)| k == key).map_or("", |(_, v)| v.as_str())
    }

    /// The first value of a key, if it is present and not empty.
    pub(crate) fn optional(&self, key: &str) -> Option<String> {
        Some(self.get(key).to_owned()).filter(|value| !value.is_empty())
    }

    /// Every value of a key.
    pub(crate) fn all(&self, key: &str) -> Vec<String> {
        self.0.iter().filter(|(k, _)| k == key).map(|(_, v)| v.clone()).collect()
    }

    /// Docker's lenient boolean: everything is true except an empty value, `0`, `no`, `false` and `none`.
    pub(crate) fn flag(&self, key: &str) -> bool {
        !matches!(self.get(key).trim().to_lowercase().as_str(), "" | "0" | "no" | "false" | "none")
    }

    /// The lenient boolean with a default for an absent key.
    pub(crate) fn flag_or(&self, key: &str, default: bool) -> bool {
        if self.0.iter().any(|(k, _)| k == key) { self.flag(key) } else { default }
    }

    /// Docker's strict boolean, for parameters where a wrong guess would do harm.
    pub(crate) fn strict_flag(&self, key: &str) -> Result<bool, ApiError> {
        match self.get(key) {
            "" => Ok(false),
            text => swarm_base::boolean(text)
                .ok_or_else(|| ApiError::invalid(format!("invalid value for {key}: {text}"))),
        }
    }

    /// The object version that an update is based on.
    pub(crate) fn version(&self, object: &str) -> Result<u64, ApiError> {
        let raw = self.get("version");
        raw.parse().map_err(|_| {
            ApiError::invalid(format!(
                "invalid {object} version '{raw}': strconv.ParseUint: parsing {raw:?}: invalid syntax"
            ))
        })
    }

    /// Parses a number, if the key is present. Refuses other text.
    pub(crate) fn number<T: std::str::FromStr>(&self, key: &str) -> Result<Option<T>, ApiError> {
        match self.get(key) {
            "" => Ok(None),
            raw => raw.parse().map(Some).map_err(|_| {
                ApiError::invalid(format!("invalid value for {key}: {raw:?} is not a number"))
            }),
        }
    }

    /// Parses the height and width of a terminal, `h` and `w`, in characters.
    pub(crate) fn terminal_size(&self) -> Result<(u16, u16), ApiError> {
        Ok((dimension("height", self.get("h"))?, dimension("width", self.get("w"))?))
    }

    /// Parses the `filters` parameter. Refuses keys that are not in `accepted`.
    pub(crate) fn filters(&self, accepted: &[&str]) -> Result<Filters, ApiError> {
        let invalid = |error: swarm_docker_values::Error| ApiError::invalid(error.to_string());
        let filters = Filters::parse(self.get("filters")).map_err(invalid)?;
        check_keys(&filters, accepted).map_err(invalid)?;
        Ok(filters)
    }
}

/// The key and the value of a parameter.
fn decoded(pair: &str) -> (String, String) {
    let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
    (percent::decoded_query(key), percent::decoded_query(value))
}

fn dimension(name: &str, text: &str) -> Result<u16, ApiError> {
    text.parse().map_err(|_| {
        let why =
            if text.parse::<i128>().is_ok() { "value out of range" } else { "invalid syntax" };
        ApiError::invalid(format!("invalid resize {name} {text:?}: {why}"))
    })
}

#[cfg(test)]
impl Params {
    pub(crate) fn of(pairs: &[(&str, &str)]) -> Self {
        Self(pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_booleans() {
        for (text, lenient, strict) in [
            ("", false, Some(false)),
            ("0", false, Some(false)),
            ("1", true, Some(true)),
            ("true", true, Some(true)),
            ("False", false, Some(false)),
            ("none", false, None),
            ("yes", true, None),
        ] {
            let params = Params::of(&[("x", text)]);
            assert_eq!(params.flag("x"), lenient, "{text:?}");
            assert_eq!(params.strict_flag("x").ok(), strict, "{text:?}");
        }
        assert!(Params::default().flag_or("x", true));
    }

    #[test]
    fn parses_versions() {
        assert_eq!(Params::of(&[("version", "17")]).version("node"), Ok(17));
        for bad in ["", "-1", "x", "1.5"] {
            let error = Params::of(&[("version", bad)]).version("node").expect_err(bad);
            assert!(
                error.message.starts_with(&format!("invalid node version '{bad}'")),
                "{}",
                error.message
            );
        }
    }
}
