//! Asks all managers for what each keeps in its own files. That needs no leader. SwarmKit has nothing like it.

use std::io;
use std::time::Duration;

use futures::future::join_all;
use swarm_proto::Channel;
use swarm_proto::v1::Node;
use swarm_transport::{Credentials, connect};
use tonic::{Code, Status};

use super::Group;

/// How long this manager may take to read its own files, since its disk may be stuck.
const OWN_MAX: Duration = Duration::from_secs(6);

/// What one manager has said.
pub(crate) struct Answer<T> {
    /// Its host name, or else the ID of its node.
    pub(crate) manager: String,
    pub(crate) content: Result<T, Status>,
}

impl Group {
    /// Takes this manager's answer from `own`, and calls the others with `ask`, for `time_max` at most. A stock
    /// manager, which lacks the service, keeps no such files, and so its answer is the default.
    pub(crate) async fn canvass<T: Default, Own, Other>(
        &self,
        time_max: Duration,
        own: impl Fn() -> Own,
        ask: impl Fn(Channel) -> Other,
    ) -> Vec<Answer<T>>
    where
        Own: Future<Output = Result<T, Status>>,
        Other: Future<Output = Result<T, Status>>,
    {
        let own_id = self.materials.identity().node_id;
        let tables = self.store.view();
        let asked = self.members.list().into_iter().map(async |member| {
            let is_own = member.node_id == own_id;
            let content = within(if is_own { OWN_MAX } else { time_max }, async {
                if is_own {
                    return own().await;
                }
                let credentials = Credentials::Member(self.materials.clone());
                let channel = connect(&self.address_of(&member), credentials);
                ask(channel.map_err(|error| Status::internal(error.to_string()))?).await
            });
            let node = tables.get::<Node>(&member.node_id);
            let description = node.and_then(|it| it.description.as_ref());
            let manager = description.map_or(&member.node_id, |it| &it.hostname).clone();
            Answer { manager, content: content.await }
        });
        join_all(asked).await
    }
}

/// Reads this manager's own files. `what` names them in an error.
pub(crate) async fn read_files<T: Send + 'static>(
    what: &str,
    read: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Status> {
    let content = tokio::task::spawn_blocking(read).await.map_err(Into::into).flatten();
    content.map_err(|error| Status::internal(format!("can't read {what}: {error}")))
}

async fn within<T: Default>(
    time_max: Duration,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    match tokio::time::timeout(time_max, call).await {
        Ok(Err(status)) if status.code() == Code::Unimplemented => Ok(T::default()),
        Ok(answer) => answer,
        Err(_) => Err(Status::unavailable("no answer")),
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[tokio::test]
    async fn an_older_manager_has_nothing_and_a_silent_one_leaves_a_gap() {
        let time_max = Duration::from_millis(1);
        assert_eq!(within(time_max, ready(Ok(7))).await.ok(), Some(7));
        assert_eq!(within(time_max, ready(Err(Status::unimplemented("")))).await.ok(), Some(0));
        assert_eq!(
            within::<u8>(time_max, pending()).await.expect_err("a gap").message(),
            "no answer"
        );
    }
}
