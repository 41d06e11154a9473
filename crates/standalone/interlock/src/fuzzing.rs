//! A fuzz target for the labels and variables of containers.

use std::collections::BTreeMap;
use std::path::Path;

use crate::omissions::Omissions;
use crate::plan::{Addresses, Candidate, Published, plan};
use crate::render::render;
use crate::settings::Settings;

/// Checks what must hold for any input; panics if it does not.
pub type Target = fn(&[u8]);

/// The targets by name.
pub const TARGETS: &[(&str, Target)] = &[("interlock_labels", labels)];

/// The first words of all lines that the built-in template can produce.
const WORDS: &str = "# acl backend balance bind defaults frontend global http-request http-response log \
    log-send-hostname maxconn mode monitor-uri option redirect retries server stats timeout use_backend";

/// Each line is a label or variable of a container; an empty line starts the next container. No value may add a line to
/// HAProxy's configuration.
fn labels(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    let candidates: Vec<Candidate> = (1..).zip(text.split("\n\n")).map(candidate).collect();
    let addresses = Addresses { overriding: None, fallback: "10.0.0.1" };
    let planned = plan(&candidates, addresses, &Omissions::default());
    let settings = Settings::read(|_| None).expect("the defaults are valid");
    let configuration = render(None, &settings, Path::new("/run/haproxy.sock"), &planned.hosts)
        .expect("the built-in template takes every plan");
    for line in configuration.lines() {
        let word = line.split_whitespace().next();
        let is_known = word.is_none_or(|word| WORDS.split(' ').any(|known| known == word));
        assert!(is_known && !line.contains(char::is_control), "{line:?}");
    }
}

/// A container with its own port.
fn candidate((number, text): (u16, &str)) -> Candidate {
    let is_label = |line: &&str| !line.starts_with("INTERLOCK_DATA=");
    let label = |line: &str| {
        let (name, value) = line.split_once('=').unwrap_or((line, ""));
        (name.to_owned(), value.to_owned())
    };
    let port = Published { private: 80, address: "10.0.0.2".into(), public: number };
    Candidate {
        id: format!("{number:012}"),
        name: format!("node/{number}"),
        labels: text.split('\n').filter(is_label).map(label).collect::<BTreeMap<_, _>>(),
        env: text.split('\n').filter(|line| !is_label(line)).map(str::to_owned).collect(),
        ports: [port].into(),
        ..Candidate::default()
    }
}

#[cfg(test)]
#[path = "../../../../tests/fuzz/replay.rs"]
mod replay;
