//! `Control.Solve`: a job, from its start to the export of its result.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use bollard_buildkit_proto::moby::buildkit::v1::{SolveRequest, SolveResponse};
use bollard_buildkit_proto::pb::Definition;
use futures::StreamExt as _;
use parking_lot::Mutex;
use swarm_base::error::{Error, Result};
use swarm_builder::{Built, CacheOptions, Context, Entitlement, Outcome, Progress};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::caches::{self, Caches};
use super::definition::{LLB, Source};
use super::error::{failure, refusal};
use super::fetched::Fetched;
use super::options;
use crate::export::{self, Export};
use crate::rendezvous::RendezvousEntry;
use crate::session::client::Caller;
use crate::{Shared, status, unsupported};

/// The context of `docker build - < archive` is this URL with an ID.
const SESSION_URL: &str = "http://buildkit-session/";
/// Names what is refused.
pub(super) const POLICY: &str = "a source policy";

/// What a job exports, if anything.
pub(super) type Returned = std::result::Result<Option<Arc<Built>>, Status>;

/// A running job.
pub(crate) struct Job {
    session: String,
    /// Or why the job is refused. If the job ended at once, the client's `Ping` would wait for it in vain.
    entitlements: std::result::Result<BTreeSet<Entitlement>, Status>,
    caches: CacheOptions,
    pub(super) progress: Progress,
    /// Takes the client's `Return`.
    pub(super) returned: mpsc::Sender<Returned>,
    /// Keeps what the job has built available to other jobs.
    pub(super) results: Mutex<Vec<RendezvousEntry<Arc<Built>>>>,
    /// The remote files that the client has asked for, by ID.
    pub(super) fetched: Mutex<HashMap<String, Fetched>>,
    pub(super) ended: CancellationToken,
}

/// The options of a job.
struct Checked {
    exports: Vec<Export>,
    entitlements: BTreeSet<Entitlement>,
    caches: Caches,
}

pub(super) async fn solve(
    shared: &Shared,
    request: SolveRequest,
) -> std::result::Result<SolveResponse, Status> {
    let (progress, events) = Progress::channel();
    let record = shared.history.start(&request);
    let counter = record.counter();
    let messages = status::messages(events).inspect(counter).map(Ok).boxed();
    shared.statuses.leave(&request.r#ref, messages).map_err(refusal)?;
    let outcome = shared.until_stopped(run(shared, request, progress)).await;
    let outcome = outcome.unwrap_or_else(|stopped| Err(refusal(stopped)));
    record.end(&outcome);
    Ok(SolveResponse { exporter_response: outcome? })
}

async fn run(
    shared: &Shared,
    request: SolveRequest,
    progress: Progress,
) -> std::result::Result<export::Response, Status> {
    let checked = check(&request).map_err(refusal);
    let caches = checked.as_ref().map_or_default(|checked| checked.caches.clone());
    for warning in caches.warnings {
        progress.start(warning, None).await.end(Outcome::Done).await;
    }
    let (returned, mut result) = mpsc::channel(1);
    let job = Arc::new(Job {
        entitlements: checked.as_ref().map(|it| it.entitlements.clone()).map_err(Status::clone),
        caches: caches.options,
        session: request.session,
        progress,
        returned,
        results: Mutex::default(),
        fetched: Mutex::default(),
        ended: CancellationToken::new(),
    });
    let _ends = job.ended.clone().drop_guard();
    let _entry = shared.jobs.add(&request.r#ref, job.clone()).map_err(refusal)?;
    let built = match request.frontend.as_str() {
        // A client that sends a definition does not drive the job, so no result will come. An empty definition has
        // nothing to build, and any other is refused.
        "" if request.definition.is_some() => None,
        "" => result.recv().await.unwrap_or(Ok(None))?,
        frontend => {
            let attributes = &request.frontend_attrs;
            let inputs = &request.frontend_inputs;
            Some(job.build(shared, frontend, attributes, inputs).await?)
        }
    };
    let exports = checked?.exports;
    let Some(built) = built else { return Ok(export::Response::new()) };
    let caller = job.caller(shared).await.map_err(refusal)?;
    let response = export::run(shared, &exports, &built, &caller, &job.progress).await;
    let response = response.map_err(refusal)?;
    let pushed = export::push_caches(&job.caches.exports, &built, &caller, &job.progress).await;
    pushed.map(|()| response).map_err(refusal)
}

impl Job {
    /// Builds a Dockerfile.
    pub(super) async fn build(
        &self,
        shared: &Shared,
        frontend: &str,
        attributes: &HashMap<String, String>,
        inputs: &HashMap<String, Definition>,
    ) -> std::result::Result<Arc<Built>, Status> {
        let entitlements = self.entitlements.clone()?;
        let prepared = async {
            let input = |name: &str| inputs.get(name).map(|it| context(shared, it));
            let mut request = options::request(frontend, attributes, input)?;
            request.entitlements = entitlements;
            let named = std::mem::replace(&mut request.cache, self.caches.clone()).imports;
            request
                .cache
                .imports
                .extend(named.into_iter().filter(|name| !self.caches.imports.contains(name)));
            let mut caller = self.caller(shared).await?;
            for (key, value) in attributes {
                if let Some(name) = key.strip_prefix(options::DIRECTORY_SESSION) {
                    let session = shared.sessions.wait(value).await?;
                    caller.directory_sessions.insert(name.to_owned(), session);
                } else if let Some(name) = key.strip_prefix(options::DIRECTORY_KEY) {
                    caller.directory_keys.insert(name.to_owned(), value.clone());
                }
            }
            if let Context::Remote(url) = &request.context
                && let Some(id) = url.strip_prefix(SESSION_URL)
            {
                let session = caller.session()?;
                let received =
                    self.progress.task("[internal] load remote build context", |_| async {
                        shared.builder.receive(session.receive_upload(id).await?).await
                    });
                request.context = Context::Upload(received.await?);
            }
            Ok::<_, Error>((request, caller))
        };
        let (request, caller) = prepared.await.map_err(refusal)?;
        shared.builder.build(request, Arc::new(caller), &self.progress).await.map_err(failure)
    }

    pub(super) async fn caller(&self, shared: &Shared) -> Result<Caller> {
        let session = match self.session.as_str() {
            "" => None,
            id => Some(shared.sessions.wait(id).await?),
        };
        Ok(Caller { session, ..Caller::default() })
    }
}

fn context(shared: &Shared, definition: &Definition) -> Result<Context> {
    match Source::of(definition)? {
        Source::Result(id) => shared.results.get(&id).map(Context::Built),
        remote => remote.context_url().map(Context::Remote),
    }
}

fn check(request: &SolveRequest) -> Result<Checked> {
    Ok(Checked {
        exports: exports(request)?,
        entitlements: entitlements(&request.entitlements)?,
        caches: caches::parse(request)?,
    })
}

/// Also refuses the options of a job that have no equivalent here.
fn exports(request: &SolveRequest) -> Result<Vec<Export>> {
    let has_policy = request.source_policy.as_ref().is_some_and(|policy| !policy.rules.is_empty());
    // For other contexts the plugin names a policy session even if there is no policy.
    let is_local =
        !["context", "input:context"].iter().any(|key| request.frontend_attrs.contains_key(*key));
    let has_output = !request.exporters.is_empty() || !request.exporter_deprecated.is_empty();
    let refused = [
        (request.definition.as_ref().is_some_and(|it| !it.def.is_empty()), LLB),
        (request.definition.is_some() && request.frontend.is_empty() && has_output, LLB),
        (has_policy || is_local && !request.source_policy_session.is_empty(), POLICY),
        (request.proxy_network, "a proxy network"),
        (request.enable_session_exporter, "a session exporter"),
    ];
    if let Some((_, what)) = refused.iter().find(|(is_asked, _)| *is_asked) {
        return Err(unsupported(what));
    }
    if request.exporters.is_empty() && !request.exporter_deprecated.is_empty() {
        let export =
            Export::parse(&request.exporter_deprecated, &request.exporter_attrs_deprecated);
        return Ok(vec![export?]);
    }
    request
        .exporters
        .iter()
        .map(|exporter| Export::parse(&exporter.r#type, &exporter.attrs))
        .collect()
}

fn entitlements(names: &[String]) -> Result<BTreeSet<Entitlement>> {
    let parse = |name: &String| {
        let known = Entitlement::ALL.into_iter().find(|known| known.name() == name);
        known.ok_or_else(|| unsupported(format_args!("--allow {name}")))
    };
    names.iter().map(parse).collect()
}
