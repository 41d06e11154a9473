//! The labels that decide who gets into a site, and how those of an outgoing version combine with the present ones.
//!
//! An update may remove a guard because the new version checks passwords itself. The old version doesn't, and answers
//! requests until it is replaced. If the update fails, it goes on answering.

use super::setting::{admits_everybody, without_scope};
use super::{ALLOW, Http, PASSWORD};
use crate::labels::Labels;

/// The labels, without their scopes.
pub(crate) const GUARDS: [&str; 2] = [PASSWORD, ALLOW];

fn is_guard(name: &str) -> bool {
    GUARDS.contains(&without_scope(name))
}

/// Whether a label keeps somebody out. A value such as `off` makes an exception instead.
fn closes(name: &str, value: &str) -> bool {
    is_guard(name) && !admits_everybody(name, value)
}

/// Adds the guards among the `labels` of a version that goes out to those that are `retained` for earlier ones.
pub fn retain(retained: &mut Labels, labels: &Labels) {
    // An exception of this version must not open an earlier one.
    let is_first = retained.is_empty();
    for (name, value) in labels.iter().filter(|(name, _)| is_guard(name)) {
        let is_closed = retained.get(name).is_some_and(|earlier| closes(name, earlier));
        if is_first || (closes(name, value) && !is_closed) {
            retained.insert(name.clone(), value.clone());
        }
    }
}

/// The `present` labels, with the `retained` guards that they lack, and without their new exceptions from those.
pub fn with_retained(present: &Labels, retained: &Labels) -> Labels {
    let closing = Vec::from_iter(retained.iter().filter(|(name, value)| closes(name, value)));
    let is_new_exception = |name: &str, value: &str| {
        closing.iter().any(|(guard, _)| without_scope(guard) == without_scope(name))
            && !closes(name, value)
            && retained.get(name).is_none_or(|earlier| closes(name, earlier))
    };
    let mut labels = present.clone();
    labels.retain(|name, value| !is_new_exception(name, value));
    for (name, value) in closing {
        if labels.contains_key(name) {
            continue;
        }
        labels.insert(name.clone(), value.clone());
        // The guard's scope may be no route of the service any more.
        if Http::read(&labels).is_err() {
            labels.remove(name);
        }
    }
    labels
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The labels `swarm.http.*` of a site, separated by spaces.
    fn site(text: &str) -> Labels {
        let options = text.split_whitespace().filter_map(|label| label.split_once('='));
        let options = options.map(|(name, value)| (format!("swarm.http.{name}"), value.to_owned()));
        options.chain([("swarm.http".to_owned(), "a.test".to_owned())]).collect()
    }

    #[test]
    fn no_outgoing_version_loses_a_guard() {
        let guard = "password=secret:a";
        let with_exception = "password=secret:a password@/open=off";
        for (outgoing, present, expect) in [
            (vec![guard], "", guard),
            (vec![guard, ""], "compress=on", "password=secret:a compress=on"),
            (vec![guard], "password=off", guard),
            (vec![guard], with_exception, guard),
            (vec![guard, with_exception], with_exception, guard),
            (vec![with_exception], with_exception, with_exception),
            (vec![with_exception], guard, guard),
            (vec!["password=off", guard], "", guard),
            (vec![guard], "password=secret:b", "password=secret:b"),
            (vec!["allow=10.0.0.0/8"], "allow=all", "allow=10.0.0.0/8"),
            (
                vec!["allow=10.0.0.0/8"],
                with_exception,
                "allow=10.0.0.0/8 password=secret:a password@/open=off",
            ),
            (vec!["password@b.test=secret:a"], "", ""),
        ] {
            let mut retained = Labels::new();
            outgoing.iter().for_each(|text| retain(&mut retained, &site(text)));
            assert_eq!(
                with_retained(&site(present), &retained),
                site(expect),
                "{outgoing:?} {present}"
            );
        }
    }
}
