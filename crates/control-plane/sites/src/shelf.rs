//! Decides which of a host's certificates serves. A valid one gives way only to a better one.

use swarm_proto::proxy::{Issued, Kept, NameRecord, Revocation, Trust};

use crate::schedule::lifetime;
use crate::time::{DAY, SECOND, WEEK};

/// An admin who tries more authorities than that loses the worst certificates.
const SPARES_MAX: usize = 3;
/// The proxies get a new certificate before the old one is revoked.
const REVOCATION_DELAY: i64 = 10 * SECOND;
/// Each host of a secret has a copy, and a real chain is a tenth as long.
const KEPT_BYTES_MAX: usize = 64 << 10;
/// Longer than the renewer's pause.
const HANDOVER_MIN: i64 = 15 * SECOND;

/// What a host's labels ask for.
#[derive(Clone, Copy)]
pub(crate) enum Source<'a> {
    /// The host has no route with TLS.
    Nothing,
    Acme,
    /// With the secret's certificate, if that is usable.
    Secret(Option<&'a Kept>),
}

/// The certificate from this authority, whether or not it serves.
pub(crate) fn from<'a>(record: &'a NameRecord, directory: &str) -> Option<&'a Issued> {
    record.issued.iter().chain(&record.spares).find(|it| it.directory == directory)
}

/// The PEM and the end of the stored certificate that serves. With `prefers_kept`, the labels name a broken secret.
pub(crate) fn serving(record: &NameRecord, prefers_kept: bool, now: i64) -> Option<(&[u8], i64)> {
    let kept = record.kept.as_ref().filter(|it| now < it.expires_at);
    match kept.filter(|_| prefers_kept || !outdoes_kept(record, now)) {
        Some(kept) => Some((&kept.pem, kept.expires_at)),
        None => record.issued.as_ref().map(|it| (it.pem.as_bytes(), it.expires_at)),
    }
}

/// Whether this authority's certificate does not serve because fewer clients accept it.
pub(crate) fn is_inferior(record: &NameRecord, directory: &str, now: i64) -> bool {
    let issued = record.issued.iter().map(|it| (it.trust(), it.expires_at));
    let mut all = issued.chain(record.kept.iter().map(|it| (it.trust(), it.expires_at)));
    from(record, directory)
        .is_some_and(|own| all.any(|(trust, end)| now < end && level(trust) > level(own.trust())))
}

/// Adds a new certificate in the place of its authority's last one.
pub(crate) fn adopt(record: &mut NameRecord, new: Issued, now: i64) {
    let directory = new.directory.clone();
    let mut all = record.issued.iter_mut().chain(&mut record.spares);
    match all.find(|it| it.directory == directory) {
        Some(place) => {
            let old = std::mem::replace(place, new);
            record.revocations.extend(old.is_retired.then(|| revocation(old, now)));
        }
        None => record.spares.push(new),
    }
    arrange(record, &directory, now);
}

/// Marks all keys that the host has now, and gives up that of an open order.
pub(crate) fn retire(record: &mut NameRecord, directory: &str, now: i64) {
    record.issued.iter_mut().chain(&mut record.spares).for_each(|it| it.is_retired = true);
    record.order = None;
    arrange(record, directory, now);
}

/// Makes the best certificate the one that serves, and drops those of no more use.
pub(crate) fn arrange(record: &mut NameRecord, directory: &str, now: i64) {
    let mut all: Vec<_> = record.issued.take().into_iter().chain(record.spares.drain(..)).collect();
    // The sort is stable, so among equals the one that serves stays.
    all.sort_by_key(|it| {
        let is_lasting = now < it.expires_at - (lifetime(it) / 20).clamp(HANDOVER_MIN, DAY);
        let merit = (level(it.trust()), !it.is_retired, is_lasting);
        std::cmp::Reverse((now < it.expires_at).then_some(merit))
    });
    let mut all = all.into_iter();
    record.issued = all.next();
    for spare in all {
        let has_room = now < spare.expires_at + WEEK && record.spares.len() < SPARES_MAX;
        if spare.is_retired {
            record.revocations.push(revocation(spare, now));
        } else if has_room || spare.directory == directory {
            record.spares.push(spare);
        }
    }
    record.revocations.retain(|it| it.issued.as_ref().is_some_and(|it| now < it.expires_at));
}

/// Copies a usable secret, and drops the copy once it is of no more use.
pub(crate) fn keep(record: &mut NameRecord, source: Source, now: i64) {
    if let Source::Secret(Some(usable)) = source
        && usable.pem.len() <= KEPT_BYTES_MAX
        && record.kept.as_ref().is_none_or(|it| it.pem != usable.pem)
    {
        record.kept = Some(usable.clone());
    }
    let is_outdone = matches!(source, Source::Acme)
        && outdoes_kept(record, now)
        && record.issued.as_ref().is_some_and(|it| now < it.renew_at);
    let Some(kept) = &mut record.kept else { return };
    match source {
        Source::Nothing if kept.left_at == 0 => kept.left_at = now,
        Source::Nothing => {}
        Source::Acme | Source::Secret(_) => kept.left_at = 0,
    }
    if is_outdone || kept.expires_at <= now || (kept.left_at > 0 && kept.left_at + WEEK < now) {
        record.kept = None;
    }
}

fn outdoes_kept(record: &NameRecord, now: i64) -> bool {
    let usable = record.issued.as_ref().filter(|it| now < it.expires_at && !it.is_retired);
    usable
        .zip(record.kept.as_ref())
        .is_some_and(|(it, kept)| level(it.trust()) >= level(kept.trust()))
}

fn level(trust: Trust) -> Trust {
    if trust == Trust::Unrated { Trust::Private } else { trust }
}

fn revocation(issued: Issued, now: i64) -> Revocation {
    Revocation { issued: Some(issued), due_at: now + REVOCATION_DELAY }
}

#[cfg(test)]
mod tests {
    use Trust::{Private, Public, Trial};

    use super::*;

    /// The first letter of its name is its directory.
    fn issue(record: &mut NameRecord, name: &str, trust: Trust, day: i64) {
        let issued = Issued {
            pem: name.into(),
            directory: name[..1].into(),
            trust: trust.into(),
            obtained_at: day * DAY,
            renew_at: (day + 60) * DAY,
            expires_at: (day + 90) * DAY,
            ..Issued::default()
        };
        adopt(record, issued, day * DAY);
    }

    fn served(record: &mut NameRecord, source: Source, now: i64) -> String {
        arrange(record, "b", now);
        keep(record, source, now);
        let found = serving(record, matches!(source, Source::Secret(_)), now);
        String::from_utf8_lossy(found.unwrap_or_default().0).into_owned()
    }

    #[test]
    fn another_authority_takes_over_if_it_is_better_or_the_old_certificate_ends() {
        for (old, new, expected) in [
            (Public, Trial, ["a", "a", "b"]),
            (Public, Private, ["a", "a", "b"]),
            (Private, Trial, ["a", "a", "b"]),
            (Private, Private, ["a", "b", "b"]),
            (Trial, Private, ["b", "b", "b"]),
            (Private, Public, ["b", "b", "b"]),
        ] {
            let mut record = NameRecord::default();
            issue(&mut record, "a", old, 0);
            issue(&mut record, "b", new, 10);
            assert_eq!(is_inferior(&record, "b", 10 * DAY), new < old);
            let times = [10 * DAY, 90 * DAY - 1, 90 * DAY];
            assert_eq!(times.map(|now| served(&mut record, Source::Acme, now)), expected);
            assert!(from(&record, "a").is_some() && record.revocations.is_empty());
        }
    }

    #[test]
    fn a_secret_serves_on_until_the_labels_lead_to_something_as_good() {
        let pem = b"own".into();
        let own = Kept { pem, expires_at: 50 * DAY, trust: Public.into(), left_at: 0 };
        let mut record = NameRecord::default();
        for source in [Source::Secret(Some(&own)), Source::Secret(None), Source::Nothing] {
            assert_eq!(served(&mut record, source, 1), "own");
        }
        assert_eq!(served(&mut record.clone(), Source::Nothing, 8 * DAY), "");
        issue(&mut record, "a", Trial, 0);
        assert_eq!(served(&mut record, Source::Acme, 8 * DAY), "own");
        assert_eq!(served(&mut record.clone(), Source::Acme, 50 * DAY), "a");
        issue(&mut record, "b", Public, 9);
        assert_eq!(served(&mut record, Source::Acme, 9 * DAY), "b");
        assert_eq!(record.kept, None);
    }

    #[test]
    fn a_retired_key_serves_until_its_successor_is_as_good_and_is_then_revoked() {
        for (name, trust, expected, revoked) in
            [("a2", Public, "a2", 1), ("b", Public, "b", 1), ("b", Trial, "a", 0)]
        {
            let mut record = NameRecord::default();
            issue(&mut record, "a", Public, 0);
            retire(&mut record, "a", 1);
            assert_eq!(served(&mut record, Source::Acme, 1), "a");
            issue(&mut record, name, trust, 1);
            assert_eq!(served(&mut record, Source::Acme, DAY), expected);
            assert_eq!(record.revocations.len(), revoked);
        }
    }
}
