//! `POST /swarm/networks/check`, which Docker's API lacks: compares the nodes' overlay networks with the managers' state.

use std::time::Duration;

use axum::extract::State;
use serde_json::{Value, json};
use swarm_proto::endpoints::{CheckRequest, NodeCheck};
use tonic::Code;

use crate::error::ApiError;
use crate::http::json::Json;
use crate::http::params::Params;
use crate::state::ApiState;

/// The leader ends a check after 60 s. This limit is for a leader that hangs.
const ANSWER_MAX: Duration = Duration::from_secs(70);

pub(super) async fn check_networks(
    State(state): State<ApiState>,
    params: Params,
) -> Result<Json<Value>, ApiError> {
    let request = CheckRequest { repairs: params.strict_flag("repair")? };
    match tokio::time::timeout(ANSWER_MAX, state.endpoints()?.check(request)).await {
        Ok(Ok(answer)) => {
            let nodes: Vec<Value> = answer.get_ref().nodes.iter().map(node).collect();
            Ok(Json(json!({ "Nodes": nodes })))
        }
        Ok(Err(status)) if status.code() == Code::Unimplemented => Err(ApiError::unavailable(
            "the leader can't check networks: it is a Docker Engine or an older version",
        )),
        Ok(Err(status)) => Err(status.into()),
        Err(_) => Err(ApiError::unavailable("the leader did not finish the check in time")),
    }
}

fn node(result: &NodeCheck) -> Value {
    json!({
        "ID": result.node_id,
        "Hostname": result.hostname,
        "Error": result.error,
        "Warnings": result.warnings,
        "Differences": result.differences,
        "Repaired": result.repaired,
    })
}
