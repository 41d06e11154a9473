//! The gRPC service `Histories`, with which any manager collects the histories of all managers.

use std::time::{Duration, SystemTime};

use swarm_ca::Role;
use swarm_dispatcher::authorizer;
use swarm_history::{Archive, Query, merge};
use swarm_proto::history::histories_client::HistoriesClient;
use swarm_proto::history::{History, ReadRequest, histories_server};
use swarm_proto::timestamp::{to_system_time, unix_ms};
use swarm_proto::v1::Node;
use tonic::{Request, Response, Status};

use crate::group::Group;
use crate::group::canvass::{Answer, read_files};

/// How long another manager may take to read a week, and to send it.
const ANSWER_MAX: Duration = Duration::from_secs(6);
/// More than the files of one manager can take.
const ANSWER_BYTES_MAX: usize = 512 << 20;

/// Answers the calls of the gRPC service `Histories`.
#[derive(Clone)]
pub(crate) struct Histories {
    pub(crate) group: Group,
    pub(crate) archive: Archive,
}

impl Histories {
    async fn own(&self, query: Query) -> Result<History, Status> {
        let archive = self.archive.clone();
        let swarm_id = self.group.materials.identity().organization;
        read_files("the history", move || archive.read(&swarm_id, query)).await
    }

    async fn collect(&self, query: Query) -> History {
        let ask = |channel| async move {
            let mut client =
                HistoriesClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
            client.read(query.request()).await.map(Response::into_inner)
        };
        let answers = self.group.canvass(ANSWER_MAX, || self.own(query), ask).await;
        let histories = answers.into_iter().map(|Answer { manager, content }| {
            let mut history = content.unwrap_or_else(|status| History {
                gaps: vec![status.message().to_owned()],
                ..History::default()
            });
            for gap in &mut history.gaps {
                *gap = format!("what only {manager} has seen: {gap}");
            }
            history
        });
        merge(query, histories)
    }
}

#[swarm_base::boxed]
impl histories_server::Histories for Histories {
    async fn read(&self, request: Request<ReadRequest>) -> Result<Response<History>, Status> {
        let tables = self.group.store.view();
        authorizer(&tables)?.require(&request, &[Role::Manager])?;
        let request = request.into_inner();
        Ok(Response::new(if request.includes_others {
            let now_ms = self.archive.time_ms(unix_ms(SystemTime::now()));
            // The machines' audit logs may have entries of an earlier swarm.
            let created_at = tables.cluster().and_then(|it| it.meta.as_ref()?.created_at);
            let created_ms = created_at.map(|at| unix_ms(to_system_time(&at)));
            let since_ms = request.since_ms.max(created_ms.filter(|at| *at < now_ms).unwrap_or(0));
            let request = ReadRequest { since_ms, ..request };
            self.collect(Query::new(&request, now_ms, tables.len::<Node>())).await
        } else {
            // The manager that asks has chosen the span and the step.
            self.own(Query::new(&request, request.until_ms, 1)).await?
        }))
    }
}
