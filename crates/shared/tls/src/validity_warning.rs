//! Whether certificates are valid at this time. One that is not is refused by others, who tell its owner little of it.

use std::path::Path;
use std::time::SystemTime;

use rustls_pki_types::CertificateDer;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use swarm_base::calendar;
use swarm_base::log::rfc3339;

/// What a file of certificates is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Shown to others, with those that vouch for it.
    Own,
    /// Others are judged by them.
    Authorities,
}

/// Warns of a file that is of no use at this time.
pub fn warn_of_invalid(file: &Path, certificates: &[CertificateDer<'_>], purpose: Purpose) {
    if let Some(problem) = problem(certificates, purpose, SystemTime::now()) {
        let who = match purpose {
            Purpose::Own => "others refuse it",
            Purpose::Authorities => "everybody whose certificate it vouches for is refused",
        };
        tracing::warn!("The certificate in {} {problem}: {who}", file.display());
    }
}

/// What is wrong with them; none where all is well. Of authorities one that is valid is enough.
fn problem(
    certificates: &[CertificateDer<'_>],
    purpose: Purpose,
    now: SystemTime,
) -> Option<String> {
    let mut problems = certificates.iter().map(|certificate| problem_of(certificate, now));
    match purpose {
        Purpose::Own => problems.flatten().next(),
        Purpose::Authorities => problems.try_fold(None, |_, problem| problem.map(Some)).flatten(),
    }
}

fn problem_of(certificate: &CertificateDer<'_>, now: SystemTime) -> Option<String> {
    // What can't be read is told by whoever uses it.
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    let begin = calendar::from_unix(certificate.validity().not_before.timestamp(), 0)?;
    let end = calendar::from_unix(certificate.validity().not_after.timestamp(), 0)?;
    if now < begin {
        Some(format!("is not valid before {}", rfc3339(begin)))
    } else if now > end {
        Some(format!("has expired at {}", rfc3339(end)))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificates_out_of_their_time_are_named() {
        let made = |from: i32, to: i32| {
            let mut params = rcgen::CertificateParams::new(Vec::new()).expect("params");
            (params.not_before, params.not_after) =
                (rcgen::date_time_ymd(from, 1, 1), rcgen::date_time_ymd(to, 1, 1));
            let key = rcgen::KeyPair::generate().expect("a key");
            params.self_signed(&key).expect("a certificate").der().clone()
        };
        let old = made(2019, 2020);
        let fresh = made(2019, 2030);
        let later = made(2028, 2030);
        let now = SystemTime::from(rcgen::date_time_ymd(2025, 1, 1));
        let expired = Some("has expired at 2020-01-01T00:00:00Z");
        let early = Some("is not valid before 2028-01-01T00:00:00Z");
        for (certificates, own, authorities) in [
            (vec![&fresh], None, None),
            (vec![&old], expired, expired),
            (vec![&later], early, early),
            (vec![&fresh, &old], expired, None),
            (vec![&old, &fresh], expired, None),
            (vec![], None, None),
        ] {
            let certificates: Vec<_> = certificates.into_iter().cloned().collect();
            for (purpose, expect) in [(Purpose::Own, own), (Purpose::Authorities, authorities)] {
                let said = problem(&certificates, purpose, now);
                assert_eq!(said.as_deref(), expect, "{purpose:?} of {}", certificates.len());
            }
        }
    }
}
