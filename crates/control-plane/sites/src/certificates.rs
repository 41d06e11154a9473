//! Chooses the certificate of each host.

use std::collections::{BTreeMap, BTreeSet};

use swarm_proto::proxy::{Certificate, Certificates};
use swarm_store::Tables;
use swarm_task_rules::labels::http::Tls;

use crate::records;
use crate::routes::{Routes, secret};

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
        let mut all = Vec::new();
        let mut by_secret = BTreeMap::<_, Vec<_>>::new();
        for (host, tls) in self.sources() {
            if let Tls::Secret(name) = tls {
                by_secret.entry(name).or_default().push(host.to_owned());
            } else if let Some(issued) = records::of(tables, host).issued {
                all.push(Certificate { hosts: vec![host.to_owned()], pem: issued.pem.into() });
            }
        }
        for (name, hosts) in by_secret {
            all.extend(secret(tables, name).map(|pem| Certificate { hosts, pem: pem.to_vec() }));
        }
        Certificates { all }
    }
}
