//! Runs the check of the overlay networks, without repairs.

use http::StatusCode;
use serde::Deserialize;
use swarm_client::Error;
use swarm_client::objects::NodeId;

use super::Context;
use crate::view::Request;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct NodeCheck {
    #[serde(rename = "ID")]
    pub(crate) id: NodeId,
    /// Why the node was not checked.
    pub(crate) error: String,
    pub(crate) warnings: Vec<String>,
    pub(crate) differences: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Answer {
    nodes: Vec<NodeCheck>,
}

pub(crate) async fn run(context: Context) {
    let answer =
        async { context.connect().await?.post::<Answer>("/swarm/networks/check", None).await };
    let check = match answer.await {
        Err(Error::Refused { status: StatusCode::NOT_FOUND, .. }) => Request::Failed(
            "This manager is a Docker Engine or an older version, and can't check networks."
                .to_owned(),
        ),
        answer => answer.map(|answer| answer.nodes).into(),
    };
    context.view.send_modify(|view| view.check = check);
}
