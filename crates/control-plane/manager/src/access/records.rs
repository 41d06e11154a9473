//! The gRPC service `Records`, with which any manager lists the users and collects the audit logs of all managers.

use std::time::{Duration, SystemTime};

use swarm_access::users::{self, State};
use swarm_access::{AuditLog, is_selected};
use swarm_base::calendar::parse_rfc3339;
use swarm_ca::{Role, rpc_error_text};
use swarm_dispatcher::authorizer;
use swarm_proto::users::records_client::RecordsClient;
use swarm_proto::users::{
    AuditEntries, AuditEntry, AuditFilter, AuditRequest, ListUsersRequest, ListedUser, UserList,
    records_server,
};
use tonic::{Request, Response, Status};

use crate::group::Group;
use crate::group::canvass::{Answer, read_files};

/// How long another manager may take to send its entries.
const ANSWER_MAX: Duration = Duration::from_secs(3);
/// More than the entries of one manager can take.
const ANSWER_BYTES_MAX: usize = 64 << 20;

/// Answers the calls of the gRPC service `Records`.
#[derive(Clone)]
pub(crate) struct Records {
    pub(crate) group: Group,
    pub(crate) audit_log: AuditLog,
}

impl Records {
    fn authorize<T>(&self, request: &Request<T>) -> Result<(), Status> {
        authorizer(&self.group.store.view())?.require(request, &[Role::Manager]).map(drop)
    }

    async fn own_entries(&self, filter: AuditFilter) -> Result<Vec<AuditEntry>, Status> {
        let log = self.audit_log.clone();
        read_files("the audit log", move || log.read(&filter)).await
    }

    async fn collect(&self, filter: &AuditFilter) -> AuditEntries {
        let ask = |channel| {
            let mut client =
                RecordsClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
            let request = AuditRequest { includes_others: false, filter: Some(filter.clone()) };
            async move { client.read_audit_log(request).await.map(|it| it.into_inner().entries) }
        };
        let answers =
            self.group.canvass(ANSWER_MAX, || self.own_entries(filter.clone()), ask).await;
        let mut all = AuditEntries::default();
        for Answer { manager, content } in answers {
            match content {
                Ok(entries) => all.entries.extend(
                    entries.into_iter().map(|it| AuditEntry { manager: manager.clone(), ..it }),
                ),
                Err(status) => all.gaps.push(format!("{manager}: {}", rpc_error_text(&status))),
            }
        }
        // Older managers ignore the filter.
        all.entries.retain(|entry| is_selected(filter, entry));
        all.entries.sort_by_cached_key(|entry| parse_rfc3339(&entry.time));
        all
    }
}

#[swarm_base::boxed]
impl records_server::Records for Records {
    async fn list_users(
        &self,
        request: Request<ListUsersRequest>,
    ) -> Result<Response<UserList>, Status> {
        self.authorize(&request)?;
        let tables = self.group.store.view();
        let now = SystemTime::now();
        let listed = users::all(&tables).into_iter().map(|user| ListedUser {
            state: State::of(&user, &tables, now).as_str().to_owned(),
            user: Some(user),
        });
        Ok(Response::new(UserList { users: listed.collect() }))
    }

    async fn read_audit_log(
        &self,
        request: Request<AuditRequest>,
    ) -> Result<Response<AuditEntries>, Status> {
        self.authorize(&request)?;
        let filter = request.get_ref().filter.clone().unwrap_or_default();
        Ok(Response::new(if request.get_ref().includes_others {
            self.collect(&filter).await
        } else {
            AuditEntries { entries: self.own_entries(filter).await?, gaps: Vec::new() }
        }))
    }
}
