//! Error messages for certificates that are not valid now. Usually the certificate is fine and a clock is wrong, here
//! or where it was issued.

use std::time::{Duration, SystemTime};

use rustls::CertificateError;
use swarm_proto::timestamp::from_system_time;

use crate::Validity;

/// The advice that these messages end with.
const ADVICE: &str = "compare this node's clock with the managers'";

/// Why a certificate is not valid at `now`; `None` if it is valid.
pub(crate) fn validity_error(validity: Validity, now: SystemTime) -> Option<String> {
    let (how, when) = match validity {
        Validity { not_before, .. } if now < not_before => ("valid from", not_before),
        Validity { not_after, .. } if now > not_after => ("valid until", not_after),
        _ => return None,
    };
    let [when, now] = [when, now].map(|time| from_system_time(whole_seconds(time)));
    Some(format!(
        "certificate has expired or is not yet valid: it is {how} {when}, and this node's clock says {now}; {ADVICE}"
    ))
}

/// The TLS error, with the advice if it is about the validity period.
pub fn with_advice(error: &rustls::Error) -> String {
    use CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext};
    match error {
        rustls::Error::InvalidCertificate(
            Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. },
        ) => format!("{error}; {ADVICE}"),
        _ => error.to_string(),
    }
}

fn whole_seconds(time: SystemTime) -> SystemTime {
    let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    SystemTime::UNIX_EPOCH + Duration::from_secs(since.as_secs())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_about_the_validity_period_mention_the_clock() {
        let at = |hour: u64| SystemTime::UNIX_EPOCH + Duration::from_secs(hour * 3600);
        let validity = Validity { not_before: at(9), not_after: at(12) };
        for (hour, expect) in [
            (
                8,
                Some(
                    "valid from 1970-01-01T09:00:00Z, and this node's clock says 1970-01-01T08:00:00Z",
                ),
            ),
            (9, None),
            (12, None),
            (
                13,
                Some(
                    "valid until 1970-01-01T12:00:00Z, and this node's clock says 1970-01-01T13:00:00Z",
                ),
            ),
        ] {
            let expect = expect.map(|times| {
                format!("certificate has expired or is not yet valid: it is {times}; {ADVICE}")
            });
            assert_eq!(validity_error(validity, at(hour)), expect);
        }
        let message = |error| with_advice(&rustls::Error::InvalidCertificate(error));
        assert!(message(CertificateError::NotValidYet).ends_with(ADVICE));
        assert!(!message(CertificateError::UnknownIssuer).contains("clock"));
    }
}
