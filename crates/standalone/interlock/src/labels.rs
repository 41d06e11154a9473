//! What a container requests from the load balancer: its labels `interlock.*`, which override its variable
//! `INTERLOCK_DATA`.
//!
//! All of it ends up in HAProxy's configuration, so a value is refused if it could be more than the single word or line
//! that it should be.

use std::collections::BTreeMap;

use serde::Deserialize;
use thiserror::Error;

const PREFIX: &str = "interlock.";
const DATA: &str = "INTERLOCK_DATA=";
/// The maximum length of a host name (RFC 1035); used for the other names here too.
const NAME_MAX: usize = 253;
/// The maximum number of host names per container.
const ALIASES_MAX: usize = 100;
/// The maximum number of options per container.
const OPTIONS_MAX: usize = 100;
/// HAProxy stores milliseconds in a signed integer.
const INTERVAL_MAX_MS: u32 = i32::MAX.unsigned_abs();
/// HAProxy's load balancing algorithms.
const ALGORITHMS: [&str; 11] = [
    "roundrobin",
    "static-rr",
    "leastconn",
    "first",
    "source",
    "uri",
    "url_param",
    "hdr(",
    "random",
    "random(",
    "rdp-cookie",
];
/// Labels of other load balancers, or of Interlock itself, that have no effect here.
const OTHERS: [&str; 7] =
    ["ext.name", "ssl", "ssl_cert", "ssl_cert_key", "websocket_endpoint", "ip_hash", "network"];

/// What a container requests; empty and zero values mean the defaults.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(crate) struct Labels {
    pub(crate) hostname: String,
    pub(crate) domain: String,
    #[serde(rename = "alias_domains")]
    pub(crate) aliases: Vec<String>,
    /// The container's port; 0 for the lowest published one.
    pub(crate) port: u16,
    pub(crate) check: String,
    /// Milliseconds; 0 for the default.
    #[serde(rename = "check_interval")]
    pub(crate) check_interval_ms: u32,
    pub(crate) balance_algorithm: String,
    pub(crate) backend_options: Vec<String>,
    pub(crate) ssl_only: bool,
    pub(crate) ssl_backend: bool,
    pub(crate) ssl_backend_tls_verify: String,
    pub(crate) context_root: String,
    pub(crate) context_root_rewrite: bool,
    pub(crate) warm: bool,
}

/// A label with an invalid value; the container is left out.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{what} {value:?} is refused: {reason}")]
pub(crate) struct LabelError {
    what: String,
    value: String,
    reason: &'static str,
}

impl Labels {
    /// Reads a container's labels and environment. The second part holds notices about what was ignored.
    ///
    /// # Errors
    /// [`LabelError`] for a value that must not get into a configuration.
    pub(crate) fn read(
        labels: &BTreeMap<String, String>,
        env: &[String],
    ) -> Result<(Self, Vec<String>), LabelError> {
        let mut notices = Vec::new();
        let data = env.iter().find_map(|entry| entry.strip_prefix(DATA));
        let mut parsed = match data.map(serde_json::from_str::<Self>) {
            None => Self::default(),
            Some(Ok(parsed)) => parsed,
            Some(Err(error)) => {
                notices.push(format!("unable to parse interlock data: {error}"));
                Self::default()
            }
        };
        for (label, value) in labels {
            let Some(key) = label.strip_prefix(PREFIX) else { continue };
            if !parsed.take(key, value)? {
                notices.push(format!("label {label} has no effect with haproxy"));
            }
        }
        if parsed.warm {
            notices.push("warm is not supported: health checks show when it is ready".to_owned());
        }
        parsed.check_all()?;
        Ok((parsed, notices))
    }

    /// Reads one label; returns false if it is unknown.
    fn take(&mut self, key: &str, value: &str) -> Result<bool, LabelError> {
        let text = || value.to_owned();
        match key {
            "hostname" => self.hostname = text(),
            "domain" => self.domain = text(),
            "port" => self.port = number(key, value)?,
            "health_check" => self.check = text(),
            "health_check_interval" => self.check_interval_ms = number(key, value)?,
            "balance_algorithm" => self.balance_algorithm = text(),
            // Any value except `false`, `0` and `no` turns these on, even an empty one, as in Interlock.
            "ssl_only" => self.ssl_only = is_on(value),
            "ssl_backend" => self.ssl_backend = is_on(value),
            "ssl_backend_tls_verify" => self.ssl_backend_tls_verify = text(),
            "context_root" => self.context_root = text(),
            "context_root_rewrite" => self.context_root_rewrite = is_on(value),
            "protocol" if value == "http" => {}
            "protocol" if value == "https" => self.ssl_backend = true,
            _ if is_numbered(key, "alias_domain") => self.aliases.push(text()),
            _ if is_numbered(key, "backend_option") => self.backend_options.push(text()),
            _ if OTHERS.contains(&key) => return Ok(false),
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn check_all(&self) -> Result<(), LabelError> {
        let name = "it is not a host name";
        for (what, value) in [("hostname", &self.hostname), ("domain", &self.domain)] {
            must(value.is_empty() || is_name(value), what, value, name)?;
        }
        for (what, values, max) in [
            ("alias_domain", &self.aliases, ALIASES_MAX),
            ("backend_option", &self.backend_options, OPTIONS_MAX),
        ] {
            if let Some(value) = values.get(max) {
                return must(false, what, value, "there are too many");
            }
        }
        let interval = self.check_interval_ms;
        let shown = interval.to_string();
        let fits = interval <= INTERVAL_MAX_MS;
        must(fits, "health_check_interval", &shown, "it is not a number in range")?;
        for alias in &self.aliases {
            must(is_name(alias), "alias_domain", alias, name)?;
        }
        let line = "it must be one line of printable characters without quotes, backslash, # and $";
        for option in self.backend_options.iter().chain([&self.check]) {
            must(is_line(option), "option", option, line)?;
        }
        let balance = &self.balance_algorithm;
        must(
            balance.is_empty() || is_algorithm(balance),
            "balance_algorithm",
            balance,
            "haproxy has no such algorithm",
        )?;
        let verify = &self.ssl_backend_tls_verify;
        must(
            ["", "none", "required"].contains(&verify.as_str()),
            "ssl_backend_tls_verify",
            verify,
            "it must be none or required",
        )?;
        let root = &self.context_root;
        let is_path = |c: char| c.is_ascii_alphanumeric() || "/-_.~".contains(c);
        must(
            root.is_empty()
                || root.len() <= NAME_MAX
                    && root.starts_with('/')
                    && !root.trim_matches('/').is_empty()
                    && root.chars().all(is_path),
            "context_root",
            root,
            "it must be a path, such as /app",
        )
    }
}

fn must(holds: bool, what: &str, value: &str, reason: &'static str) -> Result<(), LabelError> {
    if holds {
        return Ok(());
    }
    let value = value.chars().take(NAME_MAX).collect();
    Err(LabelError { what: what.to_owned(), value, reason })
}

fn number<N: std::str::FromStr>(key: &str, value: &str) -> Result<N, LabelError> {
    let wrong = || LabelError {
        what: key.to_owned(),
        value: value.chars().take(NAME_MAX).collect(),
        reason: "it is not a number in range",
    };
    value.parse().map_err(|_| wrong())
}

fn is_on(value: &str) -> bool {
    !["false", "0", "no"].contains(&value)
}

/// Whether `key` is `name`, `name.0`, `name.1` and so on.
fn is_numbered(key: &str, name: &str) -> bool {
    key.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// Whether a text is a valid host name.
pub(crate) fn is_name(text: &str) -> bool {
    let is_label = |label: &str| {
        !label.is_empty()
            && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_')
    };
    // HAProxy parses a word that begins with a hyphen as a flag.
    text.len() <= NAME_MAX && !text.starts_with('-') && text.split('.').all(is_label)
}

/// Whether a text is a single word in HAProxy's configuration.
pub(crate) fn is_word(text: &str) -> bool {
    !text.is_empty() && is_line(text) && !text.contains(' ')
}

/// Whether a text stays on its line in HAProxy's configuration, and is taken literally.
pub(crate) fn is_line(text: &str) -> bool {
    text.len() <= 1024 && text.chars().all(|c| (' '..='~').contains(&c) && !"\"'\\#$".contains(c))
}

/// Whether a text is a load balancing algorithm of HAProxy.
pub(crate) fn is_algorithm(text: &str) -> bool {
    let word = text.split(' ').next().unwrap_or_default();
    let is_known = ALGORITHMS.iter().any(|known| {
        if known.ends_with('(') {
            word.starts_with(known) && word.ends_with(')')
        } else {
            word == *known
        }
    });
    is_known && is_line(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(labels: &[(&str, &str)], env: &[&str]) -> Result<(Labels, Vec<String>), LabelError> {
        let labels = labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        let env: Vec<String> = env.iter().map(|entry| (*entry).to_owned()).collect();
        Labels::read(&labels.collect(), &env)
    }

    #[test]
    fn labels_override_data() {
        let data = r#"INTERLOCK_DATA={"hostname":"a","domain":"b.c","alias_domains":["x.y"],"port":8080,
            "check":"httpchk GET /","backend_options":["http-no-delay"],"check_interval":1000,"ssl_only":true,
            "balance_algorithm":"leastconn"}"#;
        let (parsed, notices) =
            read(&[("interlock.domain", "d.e"), ("interlock.alias_domain.1", "z")], &[data])
                .expect("read");
        let expect = Labels {
            hostname: "a".into(),
            domain: "d.e".into(),
            aliases: vec!["x.y".into(), "z".into()],
            port: 8080,
            check: "httpchk GET /".into(),
            check_interval_ms: 1000,
            balance_algorithm: "leastconn".into(),
            backend_options: vec!["http-no-delay".into()],
            ssl_only: true,
            ..Labels::default()
        };
        assert_eq!((parsed, notices), (expect, vec![]));
    }

    #[test]
    fn ignored_values_are_reported() {
        for (labels, env, expect) in [
            (&[("interlock.ssl_cert", "x")][..], &[][..], "label interlock.ssl_cert has no effect"),
            (&[("interlock.hostnam", "x")], &[], "label interlock.hostnam has no effect"),
            (&[], &["INTERLOCK_DATA={"], "unable to parse interlock data: EOF"),
            (&[], &[r#"INTERLOCK_DATA={"warm":true}"#], "warm is not supported"),
        ] {
            let (_, notices) = read(labels, env).expect("read");
            assert!(notices[0].starts_with(expect), "{notices:?}");
        }
    }

    #[test]
    fn values_that_could_inject_configuration_are_refused() {
        let long = "a".repeat(300);
        for (key, value) in [
            ("hostname", "a b"),
            ("hostname", "a\nbackend evil"),
            ("hostname", "a\"b"),
            ("hostname", "a..b"),
            ("hostname", "*.a"),
            ("hostname", "-u"),
            ("alias_domain", "-f.x"),
            ("hostname", &long),
            ("domain", "b}"),
            ("domain", "é.com"),
            ("alias_domain.0", "x y"),
            ("alias_domain", ""),
            ("port", "80/tcp"),
            ("port", "99999"),
            ("health_check", "httpchk GET /\nserver evil 1.2.3.4:80"),
            ("health_check", "httpchk GET / \"x\""),
            ("health_check", "httpchk GET /\u{2028}x"),
            ("health_check_interval", "5s"),
            ("health_check_interval", "2147483648"),
            ("backend_option", "a # b"),
            ("backend_option.0", "a ${HOME}"),
            ("balance_algorithm", "fairly"),
            ("balance_algorithm", "hdr(x"),
            ("balance_algorithm", "uri\nx"),
            ("ssl_backend_tls_verify", "maybe"),
            ("context_root", "app"),
            ("context_root", "/"),
            ("context_root", "//"),
            ("context_root", "/a b"),
        ] {
            let error = read(&[(&format!("interlock.{key}"), value)], &[]);
            let error = error.expect_err(&format!("{key}={value}")).to_string();
            assert!(error.contains(" is refused: "), "{error}");
        }
        let data = r#"INTERLOCK_DATA={"hostname":"a\nb"}"#;
        assert!(read(&[], &[data]).is_err());
    }

    #[test]
    fn algorithms() {
        for known in ["roundrobin", "hdr(X-User)", "uri depth 3", "random(2)", "url_param id"] {
            assert!(is_algorithm(known), "{known}");
        }
    }
}
