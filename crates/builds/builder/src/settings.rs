//! The key `builder` of `daemon.json`: the limits of the cache, and what Dockerfiles may ask for.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;
use swarm_base::error::{Error, Result};
use swarm_docker_values::parse_size;

use crate::{Entitlement, Prune};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// Docker's default sizes, in percent of the disk: reserved, used at most, and free at least.
const DEFAULT_PERCENT: [u64; 3] = [10, 80, 20];
/// What is quickly made again may take this share of the reserved size for more than two days, and at least this much.
const TEMPORARY: (u64, u64) = (14, 512_000_000);

/// The keys on all levels.
const KEYS: &str = "gc enabled policy defaultKeepStorage defaultReservedSpace defaultMaxUsedSpace \
                    defaultMinFreeSpace all filter keepStorage reservedSpace maxUsedSpace minFreeSpace \
                    entitlements network-host security-insecure device";

/// The builder's settings.
#[derive(Debug, Clone)]
pub struct Settings {
    pub(crate) entitlements: BTreeSet<Entitlement>,
    gc: Gc,
}

#[derive(Debug, Clone)]
enum Gc {
    /// Docker's rules, with the sizes of this one.
    Default(Prune),
    Rules(Vec<Prune>),
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Json {
    gc: GcJson,
    entitlements: EntitlementsJson,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct GcJson {
    enabled: Option<bool>,
    policy: Option<Vec<RuleJson>>,
    default_keep_storage: Option<String>,
    default_reserved_space: Option<String>,
    default_max_used_space: Option<String>,
    default_min_free_space: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct RuleJson {
    all: bool,
    filter: Option<FilterJson>,
    keep_storage: Option<String>,
    reserved_space: Option<String>,
    max_used_space: Option<String>,
    min_free_space: Option<String>,
}

#[derive(Deserialize)]
#[serde(
    untagged,
    expecting = "a filter must be a list of NAME=VALUE, or a map of names to maps of values"
)]
enum FilterJson {
    /// `["unused-for=48h"]`.
    List(Vec<String>),
    /// `{"unused-for": {"48h": true}}`, the older form. As in dockerd, the booleans have no effect.
    Map(BTreeMap<String, BTreeMap<String, bool>>),
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct EntitlementsJson {
    network_host: Option<bool>,
    security_insecure: Option<bool>,
    device: Option<bool>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            entitlements: EntitlementsJson::default().granted(),
            gc: Gc::Default(Prune::default()),
        }
    }
}

impl Settings {
    /// Reads the JSON value of `builder`. Like Go, this ignores the case of keys.
    pub fn parse(json: &str) -> Result<Self> {
        let Json { gc, entitlements } = swarm_http::json::from_bytes(json.as_bytes())
            .map_err(|error| Error::invalid(format!("invalid builder configuration: {error}")))?;
        for key in unknown_keys(&serde_json::from_str(json).unwrap_or_default()) {
            tracing::warn!("the key {key:?} in builder is unknown and has no effect");
        }
        let sizes = RuleJson {
            keep_storage: gc.default_keep_storage,
            reserved_space: gc.default_reserved_space,
            max_used_space: gc.default_max_used_space,
            min_free_space: gc.default_min_free_space,
            ..RuleJson::default()
        };
        let gc = match gc.policy {
            _ if gc.enabled == Some(false) => Gc::Rules(Vec::new()),
            Some(rules) => Gc::Rules(rules.into_iter().map(RuleJson::read).collect::<Result<_>>()?),
            None => Gc::Default(sizes.read()?),
        };
        Ok(Self { entitlements: entitlements.granted(), gc })
    }

    /// The size that the administrator has granted the cache in any case. Without rules, it has no limit.
    pub(crate) fn reserved_bytes(&self) -> u64 {
        match &self.gc {
            Gc::Default(given) => given.reserved_bytes,
            Gc::Rules(rules) => {
                rules.iter().map(|rule| rule.reserved_bytes).max().unwrap_or(u64::MAX)
            }
        }
    }

    /// The rules for a disk of this size.
    pub(crate) fn gc_rules(&self, disk_bytes: u64) -> Vec<Prune> {
        let sizes = match &self.gc {
            Gc::Rules(rules) => return rules.clone(),
            Gc::Default(given) if *given != Prune::default() => given.clone(),
            Gc::Default(_) => {
                let [reserved_bytes, used_bytes_max, free_bytes_min] =
                    DEFAULT_PERCENT.map(|percent| (disk_bytes / 100 * percent).max(1));
                Prune { reserved_bytes, used_bytes_max, free_bytes_min, ..Prune::default() }
            }
        };
        let temporary = Prune {
            filters: ["source.local", "exec.cachemount", "source.git.checkout"]
                .map(|it| format!("type=={it}"))
                .into(),
            unused_for: Some(2 * DAY),
            used_bytes_max: (sizes.reserved_bytes / 100 * TEMPORARY.0).max(TEMPORARY.1),
            ..Prune::default()
        };
        let old = Prune { unused_for: Some(60 * DAY), ..sizes.clone() };
        vec![temporary, old, sizes.clone(), Prune { all: true, ..sizes }]
    }
}

/// dockerd accepts any key, so a mistyped one must not keep the daemon from starting.
fn unknown_keys(value: &Value) -> Vec<String> {
    match value {
        Value::Array(values) => values.iter().flat_map(unknown_keys).collect(),
        Value::Object(fields) => {
            let is_known = |key: &str| KEYS.split(' ').any(|known| known.eq_ignore_ascii_case(key));
            let check = |(key, value): (&String, _)| {
                if key.eq_ignore_ascii_case("filter") {
                    // The names in a filter are checked when it is read.
                    Vec::new()
                } else if is_known(key) {
                    unknown_keys(value)
                } else {
                    vec![key.clone()]
                }
            };
            fields.iter().flat_map(check).collect()
        }
        _ => Vec::new(),
    }
}

impl RuleJson {
    fn read(self) -> Result<Prune> {
        let invalid = |what: &str, text: &str| {
            Error::invalid(format!("invalid {what} in builder.gc: {text:?}"))
        };
        let size = |text: Option<String>| match text.as_deref() {
            None | Some("" | "0") => Ok(0),
            Some(text) => parse_size(text).ok_or_else(|| invalid("size", text)),
        };
        let mut unused_for = None;
        let mut conditions = Vec::new();
        for text in &self.filter.map_or_default(FilterJson::into_list) {
            let (name, value) = text.split_once('=').unwrap_or((text, ""));
            let name = name.trim().to_lowercase();
            let value = value.trim_start_matches('=').trim();
            match name.as_str() {
                "until" | "unused-for" => {
                    unused_for = Some(
                        swarm_base::duration(value).ok_or_else(|| invalid("duration", value))?,
                    );
                }
                _ if value.is_empty() => conditions.push(name),
                "id" => conditions.push(format!("id~={value}")),
                _ => conditions.push(format!("{name}=={value}")),
            }
        }
        let rule = Prune {
            all: self.all,
            filters: Vec::from_iter((!conditions.is_empty()).then(|| conditions.join(","))),
            unused_for,
            reserved_bytes: size(self.reserved_space.or(self.keep_storage))?,
            used_bytes_max: size(self.max_used_space)?,
            free_bytes_min: size(self.min_free_space)?,
        };
        rule.check().map(|()| rule)
    }
}

impl FilterJson {
    fn into_list(self) -> Vec<String> {
        match self {
            Self::List(list) => list,
            Self::Map(map) => {
                let mut list = Vec::new();
                for (name, values) in map {
                    list.extend(values.keys().map(|value| format!("{name}={value}")));
                }
                list
            }
        }
    }
}

impl EntitlementsJson {
    fn granted(&self) -> BTreeSet<Entitlement> {
        let is_granted = |entitlement: &Entitlement| match entitlement {
            Entitlement::NetworkHost => self.network_host.unwrap_or(true),
            Entitlement::SecurityInsecure => self.security_insecure.unwrap_or(false),
            Entitlement::Device => self.device.unwrap_or(true),
        };
        Entitlement::ALL.into_iter().filter(is_granted).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_dockers_settings() {
        let rules = |json| Settings::parse(json).expect(json).gc_rules(1000);
        assert_eq!(rules("{}")[2].used_bytes_max, 800);
        assert_eq!(
            rules(r#"{"GC": {"defaultKeepStorage": "1KB"}}"#)[2],
            Prune { reserved_bytes: 1024, ..Prune::default() }
        );
        assert_eq!(rules(r#"{"gc": {"enabled": false}}"#), []);
        let own = rules(
            r#"{"gc": {"policy": [{"maxUsedSpace": "1k", "filter": ["unused-for=48h", "type=regular"]}]}}"#,
        );
        let filters = vec!["type==regular".to_owned()];
        assert_eq!(
            own,
            [Prune {
                filters,
                unused_for: Some(2 * DAY),
                used_bytes_max: 1024,
                ..Prune::default()
            }]
        );
        let as_map = r#"{"gc": {"policy": [{"maxUsedSpace": "1k",
            "filter": {"unused-for": {"48h": true}, "type": {"regular": true}}}]}}"#;
        assert_eq!(rules(as_map), own);
        assert!(unknown_keys(&serde_json::from_str(as_map).expect("JSON")).is_empty());
        let mistyped = serde_json::json!({ "GC": { "policy": [{ "al": true }] }, "entitlements": { "network.host": false } });
        assert_eq!(unknown_keys(&mistyped), ["al", "network.host"]);
        assert!(!Settings::default().entitlements.contains(&Entitlement::SecurityInsecure));
        for json in [
            "[1]",
            r#"{"gc": {"defaultKeepStorage": "much"}}"#,
            r#"{"gc": {"policy": [{"filter": ["size=1"]}]}}"#,
            r#"{"gc": {"policy": [{"filter": {"size": {"1": true}}}]}}"#,
            r#"{"gc": {"policy": [{"filter": "type=regular"}]}}"#,
        ] {
            assert!(Settings::parse(json).is_err(), "{json}");
        }
    }
}
