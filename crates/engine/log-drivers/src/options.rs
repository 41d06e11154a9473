//! Reads the values of `--log-opt`.

use std::collections::HashMap;
use std::time::Duration;

use swarm_base::error::{Error, Result};
use swarm_docker_values::parse_size;

/// The options that every driver has.
const COMMON: [&str; 11] = [
    "cache-compress",
    "cache-disabled",
    "cache-max-file",
    "cache-max-size",
    "env",
    "env-regex",
    "labels",
    "labels-regex",
    "max-buffer-size",
    "mode",
    "tag",
];

/// A container's log options. An empty value counts as absent.
#[derive(Debug, Clone, Copy)]
pub struct Options<'a>(pub Option<&'a HashMap<String, String>>);

impl<'a> Options<'a> {
    /// Refuses all options but the common ones and `own`.
    pub fn check_known(&self, driver: &str, own: &[&str]) -> Result<()> {
        let keys = self.0.into_iter().flat_map(HashMap::keys).map(String::as_str);
        match keys.filter(|key| !COMMON.contains(key) && !own.contains(key)).min() {
            Some(key) => {
                Err(Error::invalid(format!("unknown log opt '{key}' for {driver} log driver")))
            }
            None => Ok(()),
        }
    }

    /// The text of an option.
    pub fn get(&self, key: &str) -> Option<&'a str> {
        self.0?.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// An option that is a boolean.
    pub fn flag(&self, key: &str) -> Result<Option<bool>> {
        self.read(key, swarm_base::boolean)
    }

    /// An option that is a size in bytes.
    pub fn size(&self, key: &str) -> Result<Option<u64>> {
        self.read(key, parse_size)
    }

    pub(crate) fn duration(&self, key: &str) -> Result<Option<Duration>> {
        self.read(key, swarm_base::duration)
    }

    /// Parses an option, if it is set.
    pub fn read<T>(&self, key: &str, parse: impl Fn(&str) -> Option<T>) -> Result<Option<T>> {
        let invalid = |value| Error::invalid(format!("invalid value for {key}: {value}"));
        self.get(key).map(|value| parse(value).ok_or_else(|| invalid(value))).transpose()
    }
}
