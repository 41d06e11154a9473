//! Follows the logs of a task, a service or a stack, and merges them by time.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::StreamExt;
use swarm_base::log::causes;
use swarm_client::objects::{Service, TaskId};
use swarm_http::percent::encoded;
use swarm_status::Lists;
use tokio::sync::Semaphore;
use tokio_util::codec::FramedRead;
use tokio_util::task::AbortOnDropHandle;

use super::Context;
use super::log_format::{Line, LogDecoder, Record};
use crate::route::{PageRoute, Tab};

/// The guide states these limits. Each service needs a connection.
const LINES_MAX: usize = 5000;
pub(crate) const SERVICES_MAX: usize = 50;
/// By default, sshd begins to refuse connections when ten have not yet authenticated.
const CONNECTING_MAX: usize = 4;
const RETRY_DELAY: Duration = Duration::from_secs(2);

#[derive(Default, Clone)]
pub(crate) struct Logs {
    /// The oldest first.
    pub(crate) lines: VecDeque<Line>,
    /// What is wrong, by the path of the source.
    pub(crate) notices: BTreeMap<String, String>,
}

impl Logs {
    fn insert(&mut self, line: Line) {
        self.lines.insert(self.lines.partition_point(|it| it.time <= line.time), line);
        if self.lines.len() > LINES_MAX {
            self.lines.pop_front();
        }
    }
}

/// Keeps one reader for each source, as services come and go.
pub(crate) async fn follow(context: Context) {
    let mut mirror = context.dashboard.mirror.subscribe();
    let mut readers = HashMap::new();
    let connecting = Arc::new(Semaphore::new(CONNECTING_MAX));
    let mut had_outage = false;
    loop {
        // A connection from before an outage may be dead without a sign.
        let has_outage = mirror.borrow().outage.is_some();
        if std::mem::replace(&mut had_outage, has_outage) && !has_outage {
            readers.clear();
        }
        let sources = mirror
            .borrow_and_update()
            .lists()
            .map_or_default(|lists| sources(&context.route, lists));
        readers.retain(|path, _| sources.contains_key(path));
        context
            .view
            .send_modify(|view| view.logs.notices.retain(|path, _| sources.contains_key(path)));
        for (path, tasks) in &sources {
            let tail = (LINES_MAX / sources.len() / tasks.max(&1)).max(1);
            let start = || {
                AbortOnDropHandle::new(tokio::spawn(keep_reading(
                    context.clone(),
                    path.clone(),
                    tail,
                    connecting.clone(),
                )))
            };
            readers.entry(path.clone()).or_insert_with(start);
        }
        let _ = mirror.changed().await;
    }
}

/// The paths of the page's services or task in the API, each with its number of tasks.
fn sources(route: &PageRoute, lists: &Lists) -> HashMap<String, usize> {
    let source = |service: &Service| {
        let tasks = lists.tasks.iter().filter(|task| task.service_id == service.id).count();
        (format!("/services/{}", encoded(&service.id.0)), tasks)
    };
    let services = lists.services.iter();
    match route {
        PageRoute::Service(name, Tab::Logs) => {
            services.filter(|it| it.spec.name == *name).map(source).collect()
        }
        PageRoute::Stack(name, Tab::Logs) => {
            services.filter(|it| it.stack() == Some(name)).take(SERVICES_MAX).map(source).collect()
        }
        PageRoute::Task(id, Tab::Logs) if lists.tasks.iter().any(|task| task.id == *id) => {
            HashMap::from([(format!("/tasks/{}", encoded(&id.0)), 1)])
        }
        _ => HashMap::new(),
    }
}

async fn keep_reading(context: Context, path: String, tail: usize, connecting: Arc<Semaphore>) {
    loop {
        if let Err(error) = read(&context, &path, tail, &connecting).await {
            context
                .view
                .send_modify(|view| _ = view.logs.notices.insert(path.clone(), causes(&error)));
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

async fn read(
    context: &Context,
    path: &str,
    tail: usize,
    connecting: &Semaphore,
) -> io::Result<()> {
    let request =
        format!("{path}/logs?follow=1&stdout=1&stderr=1&timestamps=1&details=1&tail={tail}");
    let permit = connecting.acquire().await;
    let body = async { context.connect().await?.stream(&request).await }
        .await
        .map_err(io::Error::other)?;
    drop(permit);
    context.view.send_modify(|view| _ = view.logs.notices.remove(path));
    // A new connection repeats lines. Each task has its own mark, since the nodes' clocks differ.
    let newest: HashMap<TaskId, SystemTime> = context
        .view
        .borrow()
        .logs
        .lines
        .iter()
        .map(|line| (line.task.clone(), line.time))
        .collect();
    let mut records = FramedRead::new(body, LogDecoder::default());
    while let Some(record) = records.next().await.transpose()? {
        context.view.send_modify(|view| match record {
            Record::Line(line) if newest.get(&line.task).is_some_and(|time| line.time <= *time) => {
            }
            Record::Line(line) => view.logs.insert(line),
            Record::Notice(text) => _ = view.logs.notices.insert(path.to_owned(), text),
        });
        // A flood of lines must not hold up other pages.
        tokio::task::consume_budget().await;
    }
    Ok(())
}
