//! Serves a call on this manager, and notices if a client's change has to go to another leader after all.

use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use swarm_store::Error;
use tonic::{Code, Status};

use super::{Leaders, is_change, refuse};
use crate::failure::Failure;

/// Marks the response to a change that has had no effect, and that this manager could not decide as the leader.
#[derive(Clone)]
pub(super) struct Deposed;

/// Serves the call. A refusal of a change counts only if a majority confirms that this manager still leads, since a
/// replaced leader judges by an outdated state.
pub(super) async fn serve(leaders: &Leaders, request: Request, next: Next) -> Response {
    if !is_change(request.uri().path()) {
        return next.run(request).await;
    }
    let term = leaders.term();
    let answer = next.run(request).await;
    let Some(status) = Status::from_header_map(answer.headers()) else { return answer };
    let not_leader = Status::from(Failure::Store(Error::NotLeader));
    let is_final = match status.code() {
        Code::Ok | Code::PermissionDenied => true,
        // With any other message, the change may have been carried out.
        Code::Unavailable => status.message() != not_leader.message(),
        _ => leaders.is_confirmed_leader().await && leaders.term() == term,
    };
    if is_final {
        return answer;
    }
    let mut answer = refuse(not_leader);
    answer.extensions_mut().insert(Deposed);
    answer
}
