//! Talks to a certificate authority (RFC 8555).

mod keys;
mod transport;

use std::time::Duration;

use instant_acme::{
    Account, AuthorizationStatus, CertificateIdentifier, ChallengeStatus, ChallengeType, Error,
    Identifier, Key, NewOrder, OrderStatus, Problem,
};
use rcgen::{CertificateParams, DistinguishedName, KeyPair};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use swarm_base::Backoff;
use swarm_proto::Phrase;
use swarm_proto::proxy::{Issued, Order, Settings};

pub(crate) use self::keys::{Signer, change_key, revoke};
use self::transport::{Transport, pause_end};
pub(crate) use self::transport::{noting_pause, plain_client};
use crate::time::now;

const POLL_FIRST: Duration = Duration::from_millis(250);
const POLL_MAX: Duration = Duration::from_secs(5);
/// If the authority asks for a longer pause, the attempt ends, and users see the wait.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// So many polls take about two minutes. The next attempt continues the same order.
const POLLS_MAX: usize = 30;

#[derive(Debug, thiserror::Error)]
pub(crate) enum AcmeError {
    /// The order has ended without a certificate.
    #[error("{phrase}: {0}", phrase = Phrase::OrderRejected)]
    Rejected(String),
    #[error("the authority has refused a request: {0}")]
    Refused(String),
    #[error("{phrase}: {0}", phrase = Phrase::AuthorityUnreachable)]
    Unreachable(String),
    #[error("the authority has not finished the order yet")]
    Slow,
    #[error("the authority's certificate is unusable: {0}")]
    Unusable(#[from] swarm_tls::SiteCertificateError),
    #[error(transparent)]
    Key(#[from] rcgen::Error),
    #[error(transparent)]
    Store(#[from] swarm_store::Error),
}

impl From<Error> for AcmeError {
    fn from(error: Error) -> Self {
        if let Error::Api(problem) = &error {
            return Self::Refused(detail(problem));
        }
        // The innermost cause is the one that says what to repair.
        let causes = std::iter::successors(Some(&error as &dyn std::error::Error), |cause| {
            (*cause).source()
        });
        Self::Unreachable(causes.last().map_or_default(ToString::to_string))
    }
}

/// The swarm's account with one authority.
pub(crate) struct Authority {
    account: Account,
    pub(crate) directory: String,
}

impl Authority {
    /// Creates the account, unless the key has one.
    pub(crate) async fn connect(settings: &Settings) -> Result<Self, AcmeError> {
        let der = PrivatePkcs8KeyDer::from(settings.account_key.clone());
        let key = (Key::from_pkcs8_der(der.clone_key())?, der.into());
        let builder = Account::builder_with_http(Box::new(Transport::new(settings)?));
        let (account, _) = builder.create_from_key(key, settings.acme_directory.clone()).await?;
        Ok(Self { account, directory: settings.acme_directory.clone() })
    }

    /// Places an order for the name. `replaced` is the certificate that it renews (RFC 9773).
    pub(crate) async fn place(
        &self,
        name: &str,
        replaced: Option<&Issued>,
    ) -> Result<Order, AcmeError> {
        let names = [Identifier::Dns(name.to_owned())];
        let replaced = replaced.filter(|issued| issued.directory == self.directory);
        let renewal = match replaced.and_then(identifier) {
            Some(old) => match self.account.new_order(&NewOrder::new(&names).replaces(old)).await {
                Err(error) if pause_end().is_some() => return Err(error.into()),
                // After any other error, a plain order follows. The authority may not know the field, or after a
                // restore it may have replaced that certificate already.
                placed => placed.ok(),
            },
            None => None,
        };
        let order = match renewal {
            Some(order) => order,
            None => self.account.new_order(&NewOrder::new(&names)).await?,
        };
        Ok(Order {
            directory: self.directory.clone(),
            url: order.url().to_owned(),
            key_pem: keys::site_key()?.serialize_pem(),
        })
    }

    /// Takes an order from whatever state it has to its end, and returns the chain.
    pub(crate) async fn finish(&self, name: &str, stored: &Order) -> Result<String, AcmeError> {
        let mut pauses = Backoff::new(POLL_FIRST, POLL_MAX);
        for _ in 0..POLLS_MAX {
            let mut order = match self.account.order(stored.url.clone()).await {
                // The order is gone, or does not belong to this account.
                Err(Error::Api(problem)) if matches!(problem.status, Some(401..=410)) => {
                    return Err(AcmeError::Rejected(detail(&problem)));
                }
                order => order?,
            };
            match order.state().status {
                OrderStatus::Pending => answer_challenges(&mut order).await?,
                OrderStatus::Ready => {
                    let mut request = CertificateParams::new([name.to_owned()])?;
                    request.distinguished_name = DistinguishedName::new();
                    let request =
                        request.serialize_request(&KeyPair::from_pem(&stored.key_pem)?)?;
                    order.finalize_csr(request.der()).await?;
                }
                OrderStatus::Processing => {}
                OrderStatus::Valid => return order.certificate().await?.ok_or(AcmeError::Slow),
                OrderStatus::Invalid => return Err(AcmeError::Rejected(cause(&mut order).await)),
            }
            let asked = pause_end().map_or(0, |end| (end - now()).max(0).unsigned_abs());
            let pause = pauses.next_delay().max(Duration::from_millis(asked));
            if pause > PAUSE_MAX {
                break;
            }
            tokio::time::sleep(pause).await;
        }
        Err(AcmeError::Slow)
    }

    /// A random time within the window that the authority suggests for the renewal, if it suggests one.
    pub(crate) async fn suggestion(&self, issued: &Issued) -> Option<i64> {
        let window = self.account.renewal_info(&identifier(issued)?).await.ok()?.0.suggested_window;
        let seconds = window.start.unix_timestamp()..window.end.unix_timestamp();
        (!seconds.is_empty()).then(|| rand::random_range(seconds) * 1000)
    }
}

/// Asks the authority to validate the name. Nothing needs to be prepared, since the proxies answer any challenge.
async fn answer_challenges(order: &mut instant_acme::Order) -> Result<(), AcmeError> {
    let mut authorizations = order.authorizations();
    while let Some(mut authorization) = authorizations.next().await.transpose()? {
        if authorization.status == AuthorizationStatus::Pending {
            let challenge = authorization.challenge(ChallengeType::Http01);
            let mut challenge = challenge
                .ok_or_else(|| AcmeError::Rejected("it offers no HTTP-01 challenge".to_owned()))?;
            if challenge.status == ChallengeStatus::Pending {
                challenge.set_ready().await?;
            }
        }
    }
    Ok(())
}

/// Why an order is invalid.
async fn cause(order: &mut instant_acme::Order) -> String {
    let own = order.state().error.as_ref().map(detail);
    let mut authorizations = order.authorizations();
    let first = authorizations.next().await.and_then(Result::ok);
    let of_challenge = first.and_then(|authorization| {
        authorization.challenges.iter().find_map(|challenge| challenge.error.as_ref().map(detail))
    });
    of_challenge.or(own).unwrap_or_else(|| "it has expired".to_owned())
}

fn detail(problem: &Problem) -> String {
    problem.detail.clone().unwrap_or_else(|| problem.to_string())
}

fn identifier(issued: &Issued) -> Option<CertificateIdentifier<'static>> {
    let certificate = CertificateDer::from_pem_slice(issued.pem.as_bytes()).ok()?;
    Some(CertificateIdentifier::try_from(&certificate).ok()?.into_owned())
}
