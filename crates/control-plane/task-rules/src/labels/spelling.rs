//! Which names are labels of ours, and which of those an unknown name may stand for.
//!
//! `swarm deploy` refuses every unknown name, so it needs no guess. Docker's own commands have no way to allow another tool's
//! labels, so the managers must accept unknown names. They guess only where an ignored label would leave a site open or lose
//! data, and all of that guessing is here.

use super::features::{Feature, Object, http, volumes};
use super::http::guards::GUARDS;
use super::http::without_scope;

/// How many typos (a letter added, missing, replaced or swapped with the next) count as a misspelling.
const TYPOS_MAX: usize = 1;
/// Computing a distance takes time for each pair of letters, and names can have any length. No label is this long.
const COMPARED_CHARS_MAX: usize = 64;

/// Whether a feature has this label. Those of sites may have a scope, and the name of a header.
pub fn is_known(name: &str) -> bool {
    let is_header = name.starts_with(http::HEADER.trim_end_matches("NAME"));
    let unscoped = without_scope(name);
    is_header
        || (unscoped != http::ROUTES && http::LABELS.contains(&unscoped))
        || Feature::ALL.iter().any(|feature| feature.declaration().labels.contains(&name))
}

/// The label of services that differs least from a name.
pub fn nearest(name: &str) -> &'static str {
    let name =
        String::from_iter(without_scope(name).chars().take(COMPARED_CHARS_MAX)).to_lowercase();
    let declared = Feature::ALL.iter().map(|feature| feature.declaration());
    let labels = declared.filter(|it| it.object == Object::Service).flat_map(|it| it.labels);
    labels
        .min_by_key(|label| strsim::osa_distance(&name, label))
        .expect("the table has labels of services")
}

/// The guard, or the label of volumes, that an unknown name is a likely misspelling of. No other tool may have such a name.
pub fn misspelt_safeguard(name: &str) -> Option<&'static str> {
    if is_known(name) {
        return None;
    }
    let is_in_our_prefix = name.starts_with("swarm.");
    let of_volumes =
        volumes::LABELS.iter().copied().find(|label| is_in_our_prefix && is_near(name, label));
    of_volumes.or_else(|| resembled_guard(name))
}

/// The guard that a name equals, or is a likely misspelling of. Each word may have a typo, and neither capitals nor the kind
/// of separator matter.
pub fn resembled_guard(name: &str) -> Option<&'static str> {
    let name = without_any_scope(name).to_ascii_lowercase();
    let has_near_words = |guard: &str| {
        let mut words = name.split(['.', '-', '_']);
        guard.split('.').all(|known| words.next().is_some_and(|word| is_near(word, known)))
            && words.next().is_none()
    };
    GUARDS.into_iter().find(|guard| is_near(&name, guard) || has_near_words(guard))
}

/// Whether a name such as `swarm.https.allow` or `swarm.http-password` makes a site's labels invalid. That closes the site
/// even if a manager without these checks has stored the label.
pub(super) fn closes_site(name: &str) -> bool {
    let name = without_scope(name).to_ascii_lowercase();
    let last = name.strip_prefix("swarm.ht").and_then(|it| it.split_once(['.', '-', '_']));
    last.is_some_and(|(_, last)| ["password", "allow"].contains(&last))
}

/// Also removes a scope that stands one word too early, as in `swarm.http@/admin.allow`.
fn without_any_scope(name: &str) -> String {
    match (name.split_once('@'), name.rsplit_once('.')) {
        (Some((http::ROUTES, _)), Some((_, last_word))) => format!("{}.{last_word}", http::ROUTES),
        _ => without_scope(name).to_owned(),
    }
}

/// Whether a text equals the known one or is a likely misspelling of it.
fn is_near(text: &str, known: &str) -> bool {
    text.len().abs_diff(known.len()) <= TYPOS_MAX * char::MAX_LEN_UTF8
        && strsim::osa_distance(text, known) <= TYPOS_MAX
}

#[cfg(test)]
mod tests {
    use super::http::{ALLOW, PASSWORD};
    use super::*;

    #[test]
    fn only_a_misspelt_guard_or_label_of_volumes_is_recognised() {
        for (name, expect) in [
            ("swarm.http-password", Some(PASSWORD)),
            ("swarm.htp.pasword", Some(PASSWORD)),
            ("swram.https.alow@a.test", Some(ALLOW)),
            ("Swarm.HTTP.Allow", Some(ALLOW)),
            ("SWARM_HTTP_PASSWORD", Some(PASSWORD)),
            ("swarm.http@/admin.allow", Some(ALLOW)),
            ("swarm.volume", Some(volumes::VOLUMES)),
            ("swarm.volume.standby", Some(volumes::STANDBY)),
            // The right spellings.
            ("swarm.http.allow@a.test/x", None),
            ("swarm.http", None),
            ("swarm.volumes", None),
            // Labels of users and other tools.
            ("swarm.ftp.password", None),
            ("swarm.db.password", None),
            ("swarm.https.password.file", None),
            ("swarm.https", None),
        ] {
            assert_eq!(misspelt_safeguard(name), expect, "{name}");
        }
        assert_eq!(resembled_guard("swarm.http.allow@a.test/x"), Some(ALLOW));
    }
}
