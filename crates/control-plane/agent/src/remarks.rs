//! What a controller has to say about its task besides the results of its operations.
//!
//! `docker service ps` shows no other text of a task than its error, so progress and notices go there.

use swarm_proto::ReasonKind;
use swarm_proto::v1::{ImageStatus, TaskReason, TaskStatus};
use tokio::sync::watch;

/// The remarks on one task. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Remarks(watch::Sender<Said>);

/// The remarks at one moment.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Said {
    pub(crate) progress: String,
    pub(crate) progress_reason: TaskReason,
    notices: Vec<String>,
    /// The reason of the notice that has one.
    notice_reason: Option<TaskReason>,
    image: Option<ImageStatus>,
    /// What a job that has succeeded leaves for the user to do.
    pub(crate) outcome: String,
}

impl Remarks {
    /// Says how far the running operation is, or what it waits for. The text ends with the operation.
    pub fn progress(&self, text: impl Into<String>) {
        self.progress_of(ReasonKind::InProgress, text.into());
    }

    /// Like [`progress`](Self::progress), with another reason.
    pub(crate) fn progress_of(&self, reason: impl Into<TaskReason>, text: String) {
        let reason = reason.into();
        self.0.send_if_modified(|said| {
            let is_news =
                said.progress != text || (!text.is_empty() && said.progress_reason != reason);
            said.progress = text;
            said.progress_reason = reason;
            is_news
        });
    }

    /// Says something that holds for the rest of the task's life.
    pub fn notice(&self, text: impl Into<String>) {
        let text = text.into();
        self.0.send_modify(|said| {
            if !said.notices.contains(&text) {
                said.notices.push(text);
            }
        });
    }

    /// Like [`notice`](Self::notice), for something that `swarm status` must recognise.
    pub(crate) fn notice_of(&self, reason: TaskReason, text: String) {
        self.0.send_modify(|said| said.notice_reason = Some(reason));
        self.notice(text);
    }

    /// Says something that is shown once the task is complete.
    pub(crate) fn outcome(&self, text: String) {
        self.0.send_modify(|said| said.outcome = text);
    }

    /// Says that the node has the task's image.
    pub fn image(&self, image: ImageStatus) {
        self.0.send_modify(|said| said.image = Some(image));
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Said> {
        self.0.subscribe()
    }
}

impl Said {
    /// Shows a status's notice in the place of its error. Only the text of an earlier daemon's notice is known.
    pub(crate) fn show_notice(&self, status: &mut TaskStatus) {
        status.err.clone_from(&status.notice);
        status.reason = (!self.notices.is_empty())
            .then(|| Box::new(self.notice_reason.clone().unwrap_or_default()));
    }

    /// Writes the lasting remarks into a status. Those of an earlier daemon stay unless there are new ones.
    pub(crate) fn record(&self, status: &mut TaskStatus) {
        if !self.notices.is_empty() {
            status.notice = self.notices.join("; ");
        }
        if let Some(image) = &self.image {
            status.image = Some(Box::new(image.clone()));
        }
    }
}
