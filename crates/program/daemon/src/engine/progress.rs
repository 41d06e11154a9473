//! Runs work of the engine and reports it as Docker's progress stream.
//!
//! If the work fails before its first message, the response has an error status. If it fails later, the status has
//! already been sent, so the stream ends with an error message. A client that disconnects drops the stream, which
//! cancels the work.

use futures::{StreamExt, stream};
use serde_json::Value;
use swarm_api::ApiError;
use swarm_api::engine_backend::{EngineResult, ProgressStream};
use swarm_image::{Message, Progress};
use tokio::sync::mpsc::Receiver;
use tokio::task::JoinHandle;

use super::error::refused;

type Job = JoinHandle<swarm_base::error::Result<Option<Message>>>;

/// Runs the work. Its result, if any, is the last message.
pub(crate) async fn run<F>(work: impl FnOnce(Progress) -> F) -> EngineResult<ProgressStream>
where
    F: Future<Output = swarm_base::error::Result<Option<Message>>> + Send + 'static,
{
    let (progress, mut messages) = Progress::channel();
    let job = tokio::spawn(work(progress));
    let Some(first) = messages.recv().await else {
        let last = outcome(job).await?;
        return Ok(stream::iter(last.iter().map(json).collect::<Vec<_>>()).boxed());
    };
    let rest = stream::unfold(Some((messages, job)), next);
    Ok(stream::iter([json(&first)]).chain(rest.filter_map(std::future::ready)).boxed())
}

/// The next message, or the result of the work after all messages.
async fn next(
    state: Option<(Receiver<Message>, Job)>,
) -> Option<(Option<Value>, Option<(Receiver<Message>, Job)>)> {
    let (mut messages, job) = state?;
    if let Some(message) = messages.recv().await {
        return Some((Some(json(&message)), Some((messages, job))));
    }
    let last = match outcome(job).await {
        Ok(last) => last,
        Err(error) => Some(Message::error(error.message)),
    };
    Some((last.as_ref().map(json), None))
}

async fn outcome(job: Job) -> EngineResult<Option<Message>> {
    match job.await {
        Ok(outcome) => outcome.map_err(refused),
        Err(error) => Err(ApiError::system(format!("the work was interrupted: {error}"))),
    }
}

fn json(message: &Message) -> Value {
    serde_json::to_value(message).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn reports_failures_before_and_after_the_first_message() {
        let early =
            run(|_| async { Err(swarm_base::error::Error::not_found("no such thing")) }).await;
        assert_eq!(early.err(), Some(ApiError::not_found("no such thing")));
        let late = run(|progress| async move {
            progress.send(Message::status("begun")).await;
            Err(swarm_base::error::Error::system("broken"))
        });
        let messages: Vec<_> = late.await.expect("begun").collect().await;
        let texts: Vec<_> = messages.iter().map(Value::to_string).collect();
        assert_eq!(
            texts,
            [r#"{"status":"begun"}"#, r#"{"error":"broken","errorDetail":{"message":"broken"}}"#]
        );
    }

    #[tokio::test]
    async fn the_result_is_the_last_message() {
        let done = run(|_| async { Ok(Some(Message::status("sha256:aa"))) }).await.expect("done");
        assert_eq!(done.collect::<Vec<_>>().await, [serde_json::json!({ "status": "sha256:aa" })]);
    }
}
