//! What is read for one page only, and only while that page is open.

pub(crate) mod audit;
pub(crate) mod check;
mod log_format;
pub(crate) mod logs;
pub(crate) mod secrets;
pub(crate) mod terminal;
pub(crate) mod usage;

use std::sync::Arc;

use swarm_client::{Client, Error};

use crate::Dashboard;
use crate::route::Route;
use crate::view::SharedView;

/// The page that a job works for.
#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) dashboard: Arc<Dashboard>,
    pub(crate) route: Route,
    pub(crate) view: SharedView,
}

impl Context {
    async fn connect(&self) -> Result<Client, Error> {
        Client::connect(&self.dashboard.endpoint).await
    }
}
