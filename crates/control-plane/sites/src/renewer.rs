//! The leader's duty of getting and renewing certificates.

use std::time::{Duration, SystemTime};

use futures::future::join_all;
use swarm_base::log::shown;
use swarm_proto::proxy::{Issued, NameRecord};
use swarm_proto::timestamp::unix_ms;
use swarm_store::{Error, Store, Write};
use swarm_tls::SiteCertificate;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use crate::acme::{AcmeError, Authority};
use crate::records::{self, NAMES};
use crate::routes::{self, Routes};
use crate::schedule::{self, Step};
use crate::{service, settings};

/// The least time between two rounds.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The clock may be set at any time.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// How many names a round handles at once.
const NAMES_MAX: usize = 8;
const ERROR_CHARS_MAX: usize = 500;

/// Runs for the length of a term. While the proxy is disabled, it only waits.
pub async fn run(store: Store) {
    loop {
        let (tables, mut watch) = store.view_and_watch(routes::SOURCES);
        let is_enabled = service::find(&tables).is_some();
        drop(tables);
        let change = async { while !routes::are_touched_by(&watch.next().await) {} };
        if is_enabled {
            let _ = timeout(round(&store).await.unwrap_or_default(), change).await;
        } else {
            change.await;
        }
        sleep(PAUSE_MIN).await;
    }
}

/// Ends the backoff of all names.
pub async fn retry(store: &Store) -> Result<(), Error> {
    let failing: Vec<_> = records::all(&store.view()).filter(|it| it.failures > 0).collect();
    for record in failing {
        change(store, &record.name, |record| record.failures = 0).await?;
    }
    Ok(())
}

/// Takes the steps that are due, and returns the time until the next one.
async fn round(store: &Store) -> Result<Duration, Error> {
    let tables = store.view();
    let settings = settings::read(&tables);
    if !settings.accepts_terms {
        return Ok(PAUSE_MAX);
    }
    // Without a proxy, every validation would fail.
    if !service::serves(&tables) {
        return Ok(Duration::ZERO);
    }
    let now = now();
    let names = Routes::of(&tables).acme_names();
    let mut stored: Vec<_> = records::all(&tables).collect();
    for record in &mut stored {
        if !names.contains(&record.name) && schedule::is_spent(record, now) {
            store.update(|it| it.write(Write::DeleteResource(NAMES.id(&record.name)))).await?;
        } else if schedule::rewind(record, now) {
            change(store, &record.name, |it| it.clone_from(record)).await?;
        }
    }
    let has_room = schedule::has_room(&stored, now);
    let wanted = names.iter().map(|name| records::of(&tables, name));
    let mut steps: Vec<_> =
        wanted.map(|record| (schedule::next(&record, &settings.acme_directory), record)).collect();
    steps.retain(|((_, step), _)| has_room || *step != Step::Order);
    let first = steps.iter().map(|((at, _), _)| *at).min().unwrap_or(i64::MAX);
    if first > now {
        return Ok(Duration::from_millis(first.abs_diff(now)).min(PAUSE_MAX));
    }
    steps.retain(|((at, _), _)| *at <= now);
    // Names that are new or failing must not use up the orders that renewals need.
    steps
        .sort_by_key(|((at, step), record)| (*step, record.issued.is_none(), record.failures, *at));
    steps.truncate(NAMES_MAX);
    let authority = Authority::connect(&settings).await;
    let taken: Vec<_> = steps
        .iter()
        .map(|((_, step), record)| take(store, authority.as_ref(), *step, record))
        .collect();
    join_all(taken).await.into_iter().collect::<Result<(), _>>().map(|()| Duration::ZERO)
}

async fn take(
    store: &Store,
    authority: Result<&Authority, &AcmeError>,
    step: Step,
    record: &NameRecord,
) -> Result<(), Error> {
    if let (Step::Ask, Some(issued)) = (step, &record.issued) {
        let suggested = match authority {
            Ok(authority) => authority.suggestion(issued).await,
            Err(_) => None,
        };
        let renew_at = schedule::renewal(issued, suggested.or(Some(issued.renew_at)));
        return change(store, &record.name, |it| {
            it.issued = Some(Issued { renew_at, asked_at: now(), ..issued.clone() })
        })
        .await;
    }
    match authority {
        Ok(authority) => match obtain(store, authority, record).await {
            Ok(()) => Ok(()),
            Err(AcmeError::Store(error)) => Err(error),
            Err(error) => fail(store, &record.name, &error).await,
        },
        Err(error) => fail(store, &record.name, error).await,
    }
}

async fn obtain(
    store: &Store,
    authority: &Authority,
    record: &NameRecord,
) -> Result<(), AcmeError> {
    let name = &record.name;
    let order = match record.order.clone().filter(|order| order.directory == authority.directory) {
        Some(order) => order,
        None => {
            // A deposed leader fails here.
            change(store, name, |record| schedule::count_order(record, now())).await?;
            let order = authority.place(name, record.issued.as_ref()).await?;
            change(store, name, |record| record.order = Some(order.clone())).await?;
            order
        }
    };
    let pem = format!("{}\n{}", authority.finish(name, &order).await?, order.key_pem);
    let expires_at = SiteCertificate::parse(pem.as_bytes())?.expires_ms;
    let mut issued = Issued {
        pem,
        directory: order.directory,
        obtained_at: now(),
        asked_at: now(),
        expires_at,
        renew_at: 0,
    };
    issued.renew_at = schedule::renewal(&issued, None);
    change(store, name, |record| {
        record.issued = Some(issued);
        record.order = None;
        record.failures = 0;
        record.error.clear();
    })
    .await?;
    info!(host = name, "obtained a certificate");
    Ok(())
}

async fn fail(store: &Store, name: &str, error: &AcmeError) -> Result<(), Error> {
    let text = shown(&error.to_string(), ERROR_CHARS_MAX);
    warn!(host = name, error = text, "failed to obtain a certificate");
    change(store, name, |record| {
        record.failures = record.failures.saturating_add(1);
        record.failed_at = now();
        record.error = text;
        if matches!(error, AcmeError::Rejected(_)) || schedule::is_order_stuck(record) {
            record.order = None;
        }
    })
    .await
}

async fn change(
    store: &Store,
    name: &str,
    change: impl FnOnce(&mut NameRecord),
) -> Result<(), Error> {
    store
        .update(|transaction| {
            let mut record = records::of(transaction, name);
            change(&mut record);
            records::put(transaction, &NAMES, name, record)
        })
        .await
}

fn now() -> i64 {
    unix_ms(SystemTime::now())
}
