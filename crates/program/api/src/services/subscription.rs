//! A subscription to the log broker that survives a change of leader: followed logs continue at the next leader.

use std::future::poll_fn;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use futures::StreamExt as _;
use swarm_proto::v1::{
    LogMessage, LogSelector, LogSubscriptionOptions, SubscribeLogsMessage, SubscribeLogsRequest,
};
use tonic::{Code, Status, Streaming};
use tracing::info;

use super::resumption::Resumption;
use crate::error::{ApiError, Class};
use crate::state::ApiState;

/// How long there may be no leader. An election takes a second, a restart of most managers at once a few more.
const LEADERLESS_MAX: Duration = Duration::from_secs(30);
/// The delay before each new subscription: a new leader's broker needs a moment to start, and many clients may
/// subscribe at once.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// If a subscription breaks sooner, the time without a leader continues.
const STABLE_AFTER: Duration = Duration::from_secs(1);

/// Messages of tasks, in the order in which the broker sends them.
pub(super) struct Subscription {
    state: ApiState,
    selector: LogSelector,
    /// None for a client that does not follow the log.
    resumption: Option<Resumption>,
    /// None once the subscription has ended.
    messages: Option<Streaming<SubscribeLogsMessage>>,
    began: Instant,
    /// Since when there has been no leader, except for short times.
    lost: Option<Instant>,
}

impl Subscription {
    pub(super) async fn begin(
        state: ApiState,
        selector: LogSelector,
        options: LogSubscriptionOptions,
    ) -> Result<Self, ApiError> {
        let resumption = options.follow.then(|| Resumption::new(options.clone(), now()));
        let messages = Some(subscribe(&state, &selector, options).await?);
        Ok(Self { state, selector, resumption, messages, began: Instant::now(), lost: None })
    }

    /// The next messages that are new to the client. An error is the last item.
    pub(super) async fn next(&mut self) -> Option<Result<Vec<LogMessage>, ApiError>> {
        loop {
            let status = match self.receive().await? {
                Ok(batch) => return Some(Ok(batch)),
                Err(status) => status,
            };
            self.messages = None;
            let Some(resumption) = self.resumption.as_mut().filter(|_| is_transient(&status))
            else {
                return Some(Err(final_error(status)));
            };
            info!(%status, "lost the leader while following a log");
            if self.began.elapsed() > STABLE_AFTER {
                self.lost = None;
            }
            let deadline = *self.lost.get_or_insert_with(Instant::now) + LEADERLESS_MAX;
            match resume(&self.state, &self.selector, resumption, deadline).await {
                Ok(messages) => self.messages = Some(messages),
                Err(error) => return Some(Err(error)),
            }
            self.began = Instant::now();
        }
    }

    async fn receive(&mut self) -> Option<Result<Vec<LogMessage>, Status>> {
        let Self { messages, resumption, .. } = self;
        let messages = messages.as_mut()?;
        let received = poll_fn(|context| {
            let polled = messages.poll_next_unpin(context);
            if let Some(resumption) = resumption.as_mut().filter(|_| polled.is_pending()) {
                resumption.drained(now());
            }
            polled
        });
        let mut batch = match received.await? {
            Ok(batch) => batch.messages,
            Err(status) => return Some(Err(status)),
        };
        if let Some(resumption) = resumption {
            let now = now();
            batch.retain(|message| resumption.take(message, now));
        }
        Some(Ok(batch))
    }
}

async fn subscribe(
    state: &ApiState,
    selector: &LogSelector,
    options: LogSubscriptionOptions,
) -> Result<Streaming<SubscribeLogsMessage>, ApiError> {
    let request = SubscribeLogsRequest { selector: Some(selector.clone()), options: Some(options) };
    Ok(state.logs()?.subscribe_logs(request).await?.into_inner())
}

/// Subscribes at the next leader once there is one.
async fn resume(
    state: &ApiState,
    selector: &LogSelector,
    resumption: &mut Resumption,
    deadline: Instant,
) -> Result<Streaming<SubscribeLogsMessage>, ApiError> {
    loop {
        tokio::time::sleep(RETRY_DELAY).await;
        // Fails if this node is no longer a manager: it would never find a leader.
        state.logs()?;
        let error = match subscribe(state, selector, resumption.resume(now())).await {
            Ok(messages) => return Ok(messages),
            Err(error) => error,
        };
        if Instant::now() >= deadline {
            let waited = LEADERLESS_MAX.as_secs();
            let text = format!("there has been no leader for {waited} seconds: {error}");
            return Err(ApiError::unavailable(text));
        }
    }
}

/// Whether the subscription broke because of the connection to the leader, rather than because of the request.
fn is_transient(status: &Status) -> bool {
    !matches!(
        status.code(),
        Code::InvalidArgument | Code::NotFound | Code::OutOfRange | Code::Unimplemented
    )
}

/// The last error for a client that does not follow the log.
fn final_error(status: Status) -> ApiError {
    // The broker reports missing lines with `Unknown`. Errors of the connection have a source.
    let is_disconnected = matches!(status.code(), Code::Aborted | Code::Unavailable)
        || std::error::Error::source(&status).is_some();
    if is_disconnected {
        ApiError::new(
            Class::Unavailable,
            "the leader of the swarm has changed: lines may be missing, try again",
        )
    } else {
        status.into()
    }
}

/// The time since 1970.
fn now() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::refusal;
    use crate::testing::{Api, FakeControl};

    #[test]
    fn distinguishes_a_lost_leader_from_missing_lines_and_bad_requests() {
        let broken = || Status::from_error(Box::new(std::io::Error::other("connection reset")));
        let changed = "the leader of the swarm has changed: lines may be missing, try again";
        for (status, transient, text) in [
            (Status::aborted("broker is not running"), true, changed),
            (Status::unavailable("the leader of the swarm has changed"), true, changed),
            (broken(), true, changed),
            (Status::unknown("warning: x"), true, "rpc error: code = Unknown desc = warning: x"),
            (
                Status::invalid_argument("empty"),
                false,
                "rpc error: code = InvalidArgument desc = empty",
            ),
        ] {
            assert_eq!(is_transient(&status), transient, "{status}");
            assert_eq!(final_error(status).message, text);
        }
    }

    #[tokio::test]
    async fn waits_for_a_leader_until_the_deadline() {
        let no_leader = Status::unknown("The swarm does not have a leader.");
        let begun =
            || FakeControl::default().answers("SubscribeLogs", &SubscribeLogsMessage::default());
        let refused = "there has been no leader for 30 seconds: \
                       rpc error: code = Unknown desc = The swarm does not have a leader.";
        let later = Instant::now() + LEADERLESS_MAX;
        for (api, deadline, expect) in [
            (Api::manager(begun().fails_once("SubscribeLogs", no_leader.clone())), later, None),
            (
                Api::manager(begun().fails_once("SubscribeLogs", no_leader)),
                Instant::now(),
                Some(refused),
            ),
            (Api::alone(), later, Some(&*refusal::not_a_manager().message)),
        ] {
            let mut resumption = Resumption::new(LogSubscriptionOptions::default(), now());
            let selector = LogSelector::default();
            let resumed = resume(&api.state(), &selector, &mut resumption, deadline).await;
            assert_eq!(resumed.err().map(|error| error.message).as_deref(), expect);
        }
    }
}
