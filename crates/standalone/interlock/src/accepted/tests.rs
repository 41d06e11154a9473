//! Tests with a real HAProxy: invalid labels of one container don't affect the others.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use swarm_testkit::require_command;
use tempfile::TempDir;

use super::*;
use crate::plan::Published;

/// The number of configurations to check. HAProxy takes some hundredths of a second for each.
const CASES: u32 = 40;

struct Case {
    haproxy: Haproxy,
    settings: Settings,
    _directory: TempDir,
}

impl Case {
    fn new() -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let file = |name: &str| Some(directory.path().join(name).display().to_string());
        let settings = Settings::read(|name| match name {
            "HAPROXY_PROXY_CONFIG_PATH" => file("proxy.conf"),
            "HAPROXY_PID_PATH" => file("proxy.pid"),
            _ => None,
        });
        let settings = settings.expect("settings");
        let haproxy = Haproxy::new(&settings).expect("haproxy");
        Self { haproxy, settings, _directory: directory }
    }

    async fn find_accepted(
        &self,
        candidates: &[Candidate],
        template: Option<&str>,
    ) -> Result<String, String> {
        let wanted = Wanted {
            candidates,
            addresses: Addresses { overriding: None, fallback: "10.0.0.1" },
            settings: &self.settings,
            template,
            socket: self.haproxy.socket(),
        };
        wanted.find_accepted(&self.haproxy).await.map_err(|error| error.to_string())
    }
}

fn candidate(name: &str, labels: &[(&str, &str)]) -> Candidate {
    let labels = labels.iter().map(|(key, value)| (format!("interlock.{key}"), (*value).into()));
    let port = Published { private: 80, address: "10.0.0.2".into(), public: 5000 };
    Candidate {
        id: format!("{name:0>12}"),
        name: name.to_owned(),
        labels: labels.collect(),
        ports: [port].into(),
        ..Candidate::default()
    }
}

/// Several kinds of applications with valid labels.
fn others() -> Vec<Candidate> {
    vec![
        candidate("v1", &[("hostname", "victim.local"), ("health_check", "httpchk GET /")]),
        candidate("v2", &[("hostname", "victim.local"), ("balance_algorithm", "leastconn")]),
        candidate("w", &[("context_root", "/app"), ("context_root_rewrite", "true")]),
        candidate("x", &[("alias_domain", "ctx.app"), ("backend_option", "http-no-delay")]),
    ]
}

/// Splits a configuration into the backends, by name, each with the lines that select it.
fn sections(text: &str) -> BTreeMap<String, String> {
    let mut found: BTreeMap<String, String> = BTreeMap::new();
    let mut current = String::new();
    for line in text.lines() {
        let mut words = line.split_whitespace();
        let word = words.next().unwrap_or_default();
        let name = words.next().unwrap_or_default();
        if !line.starts_with(' ') && !word.is_empty() {
            current = if word == "backend" { name.to_owned() } else { String::new() };
        }
        let section = if word == "use_backend" { name.to_owned() } else { current.clone() };
        found.entry(section).or_default().push_str(&format!("{line}\n"));
    }
    found.remove("");
    found
}

#[tokio::test]
async fn invalid_labels_affect_only_their_own_container() {
    if !require_command("haproxy") {
        return;
    }
    let case = Case::new();
    let good = sections(&case.find_accepted(&others(), None).await.expect("a configuration"));
    assert_eq!(good.len(), 3, "{good:?}");
    // The labels, and a text that the backend must contain and one that it must not.
    for (labels, expect) in [
        // HAProxy parses it as a flag, and crashes.
        (&[("hostname", "-u")][..], None),
        (
            &[
                ("context_root", "//"),
                ("alias_domain", "evil.local"),
                ("backend_option", "victim_local"),
            ],
            None,
        ),
        // HAProxy's message quotes the option, which is the name of another backend.
        (
            &[("hostname", "evil.local"), ("backend_option", "victim_local")],
            Some(("server evil", "option")),
        ),
        // HAProxy names no line.
        (
            &[("hostname", "evil.local"), ("backend_option", "transparent")],
            Some(("server evil", "option")),
        ),
        (
            &[("hostname", "evil.local"), ("health_check", "external-check")],
            Some(("server evil", "option")),
        ),
        // Only the invalid options are removed.
        (
            &[
                ("hostname", "evil.local"),
                ("backend_option.0", "nonsense"),
                ("backend_option.1", "redis-check"),
                ("balance_algorithm", "uri depth x"),
            ],
            Some(("option redis-check", "depth")),
        ),
    ] {
        let mut candidates = others();
        candidates.push(candidate("evil", labels));
        let text = case.find_accepted(&candidates, None).await.expect("a configuration");
        let mut found = sections(&text);
        let evil = found.remove("evil_local");
        assert_eq!(found, good, "{labels:?}");
        match (evil, expect) {
            (None, None) => {}
            (Some(evil), Some((there, gone))) => {
                assert!(evil.contains(there) && !evil.contains(gone), "{labels:?}: {evil}");
            }
            (evil, _) => panic!("{labels:?}: {evil:?}"),
        }
    }
}

#[tokio::test]
async fn containers_with_the_same_name_keep_their_options() {
    if !require_command("haproxy") {
        return;
    }
    let case = Case::new();
    let mut candidates = others();
    // It sorts first by name, so its options have priority over the others'.
    let labels = [("hostname", "victim.local"), ("health_check", "nonsense")];
    candidates.push(candidate("a", &labels));
    let text = case.find_accepted(&candidates, None).await.expect("a configuration");
    let victim = &sections(&text)["victim_local"];
    for line in
        ["option httpchk GET /", "balance leastconn", "server a ", "server v1 ", "server v2 "]
    {
        assert!(victim.contains(line), "{line}: {victim}");
    }
}

#[tokio::test]
async fn an_invalid_template_removes_no_container() {
    if !require_command("haproxy") {
        return;
    }
    let case = Case::new();
    let error =
        case.find_accepted(&others(), Some("global\n    nonsense\n")).await.expect_err("refused");
    assert!(error.starts_with("haproxy refuses the configuration, which is unchanged"), "{error}");
    assert!(error.contains("unknown keyword 'nonsense'"), "{error}");
}

/// Labels by somebody who wants to take over another application, or who makes mistakes.
fn odd_labels() -> impl Strategy<Value = Vec<(String, String)>> {
    let key = prop::sample::select(vec![
        "hostname",
        "domain",
        "alias_domain",
        "alias_domain.1",
        "port",
        "health_check",
        "health_check_interval",
        "balance_algorithm",
        "backend_option",
        "backend_option.1",
        "ssl_only",
        "ssl_backend",
        "ssl_backend_tls_verify",
        "context_root",
        "context_root_rewrite",
    ]);
    let word = prop::sample::select(vec![
        "victim_local",
        "victim.local",
        "ctx_app",
        "app",
        "evil",
        "-u",
        "-f",
        "-i",
        "--",
        "if",
        "or",
        "unless",
        "{",
        "}",
        "!",
        "backend",
        "server",
        "option",
        "use_backend",
        "transparent",
        "external-check",
        "httpchk",
        "GET",
        "/",
        "//",
        "/app",
        "/app/",
        "~",
        "_",
        ".",
        ":",
        ",",
        "'",
        "\"",
        "\\",
        "#",
        "$HOME",
        "${HOME}",
        "%[src]",
        "\n",
        "\r",
        "\t",
        " ",
        "\u{0}",
        "\u{85}",
        "é",
        "0",
        "1",
        "80",
        "4294967295",
        "uri",
        "depth",
        "hdr(host)",
        "hdr(",
        "random(0)",
        "first",
        "source",
        "true",
        "required",
        "none",
        "10.0.0.2:5000",
        "forwardfor",
        "header",
        "redis-check",
        "mysql-check",
        "user",
    ]);
    let value = prop::collection::vec(word, 0..5).prop_flat_map(|words| {
        prop::sample::select(vec!["", " ", ".", "-"]).prop_map(move |between| words.join(between))
    });
    prop::collection::vec((key.prop_map(str::to_owned), value), 1..6)
}

#[test]
fn random_labels_do_not_change_other_backends() {
    if !require_command("haproxy") {
        return;
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("a runtime");
    let case = Case::new();
    let find_accepted = |candidates: &[Candidate]| {
        runtime.block_on(case.find_accepted(candidates, None)).map(|text| sections(&text))
    };
    let good = find_accepted(&others()).expect("a configuration");
    let config = Config { cases: CASES, failure_persistence: None, ..Config::default() };
    let random = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let mut runner = TestRunner::new_with_rng(config, random);
    let many = prop::collection::vec(odd_labels(), 1..8);
    let result = runner.run(&many, |containers| {
        let mut candidates = others();
        for (number, labels) in containers.iter().enumerate() {
            let labels: Vec<(&str, &str)> =
                labels.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
            candidates.push(candidate(&format!("odd{number}"), &labels));
        }
        let found = find_accepted(&candidates);
        prop_assert!(found.is_ok(), "{found:?}");
        for (name, section) in &good {
            let now = &found.as_ref().expect("checked")[name];
            // A container that asks for the same name or path is a server of the same application.
            if !now.contains("server odd") {
                prop_assert_eq!(now, section);
            }
            for server in section.lines().filter(|line| line.contains("server ")) {
                prop_assert!(now.contains(server), "{} lost {}", name, server);
            }
        }
        Ok(())
    });
    result.expect("the other backends are unchanged");
}
