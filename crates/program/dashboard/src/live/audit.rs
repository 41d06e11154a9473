//! Reads the audit log while its page is open.

use std::time::Duration;

use http::StatusCode;
use swarm_client::Error;

use super::Context;
use crate::route::Route;
use crate::view::Request;

/// Each request reads the files of all managers.
const INTERVAL: Duration = Duration::from_secs(5);

pub(crate) async fn follow(context: Context) {
    while context.route == Route::Audit && context.dashboard.mirror.borrow().is_admin() {
        let log = match async { context.connect().await?.get("/swarm/audit").await }.await {
            Err(Error::Refused { status: StatusCode::NOT_FOUND, .. }) => Request::Failed(
                "This manager is a Docker Engine or an older version, and has no audit log."
                    .to_owned(),
            ),
            answer => answer.into(),
        };
        context.view.send_modify(|view| view.audit_log = log);
        tokio::time::sleep(INTERVAL).await;
    }
}
