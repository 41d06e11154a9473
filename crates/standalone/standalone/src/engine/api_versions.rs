//! The versions of the API that an engine serves.
//!
//! A client chooses one version for the whole pool, which an engine may refuse: Docker 20.10 ends at 1.41, and 29.0 to
//! 29.2 begin at 1.44. So a request goes to an engine under the nearest version that this engine serves.

use serde_json::Value;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Version(u32, u32);

impl Version {
    fn parse(text: &str) -> Option<Self> {
        let (major, minor) = text.split_once('.')?;
        Some(Self(major.parse().ok()?, minor.parse().ok()?))
    }
}

/// The version that the manager names to its clients.
///
/// The `docker` command 29.0 to 29.2 needs 1.44. But with that version, clients send what older engines would ignore, such
/// as a MAC address in the settings of an endpoint.
pub(crate) fn of_pool(engines: impl IntoIterator<Item = ApiVersions>) -> &'static str {
    if engines.into_iter().all(|engine| engine.newest >= Version(1, 44)) { "1.44" } else { "1.40" }
}

/// The oldest and the newest version of an engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ApiVersions {
    oldest: Version,
    newest: Version,
}

impl ApiVersions {
    /// Reads an answer to `/version`. Engines before 1.13 name no oldest version.
    pub(super) fn read(answer: &Value) -> Option<Self> {
        let version = |field: &str| Version::parse(answer.get(field)?.as_str()?);
        let newest = version("ApiVersion")?;
        Some(Self { oldest: version("MinAPIVersion").unwrap_or(Version(0, 0)), newest })
    }

    /// The path with the nearest version; `None` if it needs no change.
    pub(super) fn adapt(self, path: &str) -> Option<String> {
        let (asked, rest) = path.strip_prefix("/v")?.split_once('/')?;
        let asked = Version::parse(asked)?;
        let nearest @ Version(major, minor) = asked.max(self.oldest).min(self.newest);
        (nearest != asked).then(|| format!("/v{major}.{minor}/{rest}"))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn one_old_engine_keeps_the_pool_at_the_old_version() {
        let [old, new] =
            [41, 44].map(|minor| ApiVersions { oldest: Version(1, 24), newest: Version(1, minor) });
        assert_eq!([of_pool([new, new]), of_pool([new, old])], ["1.44", "1.40"]);
    }

    #[test]
    fn a_path_gets_the_nearest_version() {
        let answer = json!({"ApiVersion": "1.52", "MinAPIVersion": "1.44"});
        let versions = ApiVersions::read(&answer).expect("versions");
        for (path, expect) in [
            ("/v1.40/build?t=a/b", Some("/v1.44/build?t=a/b")),
            ("/v1.9/info", Some("/v1.44/info")),
            ("/v1.53/info", Some("/v1.52/info")),
            ("/v1.47/info", None),
            ("/volumes/v1.2", None),
            ("/info", None),
        ] {
            assert_eq!(versions.adapt(path).as_deref(), expect, "{path}");
        }
        assert_eq!(ApiVersions::read(&json!({})), None);
    }
}
