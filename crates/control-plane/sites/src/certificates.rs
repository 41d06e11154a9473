//! Chooses the certificate of each host.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use swarm_proto::proxy::{Certificate, Certificates, Kept, NameRecord};
use swarm_store::Tables;
use swarm_task_rules::labels::http::Tls;

use crate::admission::{RouteError, certificate};
use crate::routes::{Routes, secret};
use crate::shelf::{self, Source};
use crate::time::{MINUTE, now};
use crate::{records, trust};

/// The clock of a certificate's maker may be ahead.
const CLOCK_ERROR_MAX: i64 = 5 * MINUTE;

/// What the labels ask for, for each host with TLS.
pub(crate) struct Sources(BTreeMap<String, Option<Own>>);

/// A host's secret.
pub(crate) struct Own {
    /// Its PEM is empty if there is no such secret, and its end is zero if it is no certificate of this host.
    pub(crate) content: Rc<Kept>,
    /// Why clients would refuse it, in words for users.
    pub(crate) fault: Option<String>,
}

impl Sources {
    pub(crate) fn of(routes: &Routes, tables: &Tables, now: i64) -> Self {
        let mut secrets = BTreeMap::new();
        let mut read = |host: &str, name: &String| {
            let (parsed, content) = secrets.entry(name.clone()).or_insert_with(|| {
                let parsed = certificate(tables, name);
                let pem = secret(tables, name).unwrap_or_default().to_vec();
                let expires_at = parsed.as_ref().map_or(0, |it| it.expires_ms);
                (parsed, Rc::new(Kept { pem, expires_at, ..Kept::default() }))
            });
            let mut content = Rc::clone(content);
            let fault = match parsed {
                Err(error) => Some(error.to_string()),
                Ok(it) if !it.covers(host) => {
                    Rc::make_mut(&mut content).expires_at = 0;
                    Some(RouteError::WrongName(name.clone(), host.to_owned()).to_string())
                }
                Ok(it) if it.expires_ms <= now => {
                    Some(RouteError::Expired(name.clone()).to_string())
                }
                Ok(it) if trust::begins_at(it) > now + CLOCK_ERROR_MAX => {
                    Some(format!("the certificate in secret {name} is not valid yet"))
                }
                Ok(_) => None,
            };
            Own { content, fault }
        };
        let all = routes.sources().into_iter().map(|(host, tls)| match tls {
            Tls::Secret(name) => (host.to_owned(), Some(read(host, name))),
            _ => (host.to_owned(), None),
        });
        Self(all.collect())
    }

    pub(crate) fn hosts(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    pub(crate) fn own(&self, host: &str) -> Option<&Own> {
        self.0.get(host)?.as_ref()
    }

    pub(crate) fn get(&self, host: &str) -> Source<'_> {
        match self.0.get(host) {
            None => Source::Nothing,
            Some(None) => Source::Acme,
            Some(Some(own)) => Source::Secret(own.fault.is_none().then_some(&own.content)),
        }
    }

    /// The PEM and the end of the certificate that a host serves.
    pub(crate) fn serving(&self, tables: &Tables, host: &str, now: i64) -> Option<(Vec<u8>, i64)> {
        let own = self.own(host);
        let of_secret = |it: &Own| (it.content.pem.clone(), it.content.expires_at);
        if let Some(usable) = own.filter(|it| it.fault.is_none()) {
            return Some(of_secret(usable));
        }
        let mut record = records::of(tables, host);
        inherit(tables, &mut record, now);
        shelf::serving(&record, own.is_some(), now)
            .filter(|(_, end)| own.is_none() || now < *end)
            .map(|(pem, end)| (pem.to_vec(), end))
            .or_else(|| own.filter(|it| !it.content.pem.is_empty()).map(of_secret))
    }
}

/// Gives a host without any certificate that of the wildcard, which has served it so far.
pub(crate) fn inherit(tables: &Tables, record: &mut NameRecord, now: i64) {
    if let (None, None, Some((_, parent))) =
        (&record.issued, &record.kept, record.name.split_once('.'))
    {
        let kept = records::of(tables, &format!("*.{parent}")).kept;
        record.kept = kept.filter(|it| now < it.expires_at);
    }
}

impl Routes<'_> {
    /// A host has one certificate, which its first route with TLS chooses.
    pub(crate) fn sources(&self) -> BTreeMap<&str, &Tls> {
        let mut sources = BTreeMap::new();
        for (name, (_, tls)) in self.0.iter().filter(|(_, (_, tls))| *tls != Tls::Off) {
            sources.entry(name.host.as_str()).or_insert(tls);
        }
        sources
    }

    pub(crate) fn acme_names(&self) -> BTreeSet<String> {
        self.sources()
            .into_iter()
            .filter(|(_, tls)| **tls == Tls::Acme)
            .map(|(host, _)| host.to_owned())
            .collect()
    }

    /// The certificates of the routes, with their keys.
    pub fn certificates(&self, tables: &Tables) -> Certificates {
        let now = now();
        let sources = Sources::of(self, tables, now);
        let mut by_pem = BTreeMap::<_, Vec<_>>::new();
        for host in sources.hosts() {
            if let Some((pem, _)) = sources.serving(tables, host, now) {
                by_pem.entry(pem).or_default().push(host.to_owned());
            }
        }
        let all = by_pem.into_iter().map(|(pem, hosts)| Certificate { hosts, pem });
        Certificates { all: all.collect() }
    }
}
