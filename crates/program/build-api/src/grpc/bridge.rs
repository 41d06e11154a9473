//! `LLBBridge`: the calls with which a client drives its job.

use std::collections::HashMap;

use bollard_buildkit_proto::moby::buildkit::v1::apicaps::ApiCap;
use bollard_buildkit_proto::moby::buildkit::v1::frontend::{
    self, PongResponse, ReadFileRequest, ReadFileResponse, Ref, ReturnRequest, SolveRequest,
    SolveResponse, StatFileRequest, StatFileResponse, result,
};
use tonic::Status;

use super::definition::{self, Source};
use super::error::{from_proto, refusal};
use super::fetched::Fetched;
use super::job::POLICY;
use super::worker;
use crate::{Shared, unsupported};

const BRIDGE_CAPABILITIES: [&str; 13] = [
    "readfile",
    "statfile",
    "solve.base",
    "solve.inlinereturn",
    "return",
    "returnmap",
    "importcaches",
    "proto.refarray",
    "reference.output",
    "frontend.inputs",
    "frontend.caps",
    "gateway.solve.evaluate",
    "gateway.evaluate",
];
/// Without `exporter.image.attestations`, clients ask for no provenance. Without the two kinds of caches, they would
/// drop `--cache-to` silently.
const BUILD_CAPABILITIES: [&str; 18] = [
    "exporter.multiple",
    "gc.freespacefilter",
    "cache.gha",
    "cache.s3",
    "constraints",
    "platform",
    "meta.description",
    "source.http",
    "source.git",
    "source.git.fullurl",
    "source.git.httpauth",
    "source.git.subdir",
    "source.git.keepgitdir",
    "source.git.checksum",
    "source.git.skipsubmodules",
    "source.git.knownsshhosts",
    "source.git.mountsshsock",
    "file.base",
];

pub(super) async fn ping(shared: &Shared, job: &str) -> Result<PongResponse, Status> {
    shared.jobs.wait(job).await.map_err(refusal)?;
    let enabled = |id: &str| ApiCap { id: id.to_owned(), enabled: true, ..ApiCap::default() };
    Ok(PongResponse {
        frontend_api_caps: BRIDGE_CAPABILITIES.map(enabled).into(),
        llb_caps: BUILD_CAPABILITIES.map(enabled).into(),
        workers: worker::list(shared).record,
    })
}

pub(super) async fn solve(
    shared: &Shared,
    job: &str,
    request: SolveRequest,
) -> Result<SolveResponse, Status> {
    let job = shared.jobs.get(job).map_err(refusal)?;
    if !request.source_policies.is_empty() {
        return Err(refusal(unsupported(POLICY)));
    }
    let id = format!("{:032x}", rand::random::<u128>());
    let work = async {
        if request.frontend.is_empty() {
            let source = Source::of(&request.definition.unwrap_or_default()).map_err(refusal)?;
            let caller = job.caller(shared).await.map_err(refusal)?;
            let fetched = Fetched::get(shared, source, caller, &job.progress).await;
            job.fetched.lock().insert(id.clone(), fetched.map_err(refusal)?);
            return Ok(HashMap::new());
        }
        let options = &request.frontend_opt;
        let inputs = &request.frontend_inputs;
        let built = job.build(shared, &request.frontend, options, inputs).await?;
        let config = serde_json::to_vec(built.config()).unwrap_or_default();
        job.results.lock().push(shared.results.add(&id, built).map_err(refusal)?);
        Ok::<_, Status>(HashMap::from([("containerimage.config".to_owned(), config)]))
    };
    let done = shared.until_stopped(job.ended.run_until_cancelled(work)).await.map_err(refusal)?;
    let result = frontend::Result {
        metadata: done.ok_or_else(|| Status::cancelled("context canceled"))??,
        result: Some(result::Result::Ref(Ref { def: Some(definition::of_result(&id)), id })),
        attestations: HashMap::new(),
    };
    Ok(SolveResponse { r#ref: String::new(), result: Some(result) })
}

/// `Return`: ends the client's part of a job.
pub(super) async fn finish(
    shared: &Shared,
    job: &str,
    request: ReturnRequest,
) -> Result<(), Status> {
    let job = shared.jobs.get(job).map_err(refusal)?;
    let returned = match (request.error, request.result.and_then(|result| result.result)) {
        (Some(error), _) => Err(from_proto(error)),
        (None, None) => Ok(None),
        (None, Some(result::Result::Ref(Ref { id, .. }) | result::Result::RefDeprecated(id))) => {
            (!id.is_empty()).then(|| shared.results.get(&id).map_err(refusal)).transpose()
        }
        (None, Some(_)) => Err(refusal(unsupported("a result for several platforms"))),
    };
    job.returned.try_send(returned).map_err(|_| Status::unknown("the job already has a result"))
}

pub(super) async fn stat(
    shared: &Shared,
    job: &str,
    request: StatFileRequest,
) -> Result<StatFileResponse, Status> {
    fetched(shared, job, &request.r#ref)?.stat(request).await.map_err(refusal)
}

pub(super) async fn read(
    shared: &Shared,
    job: &str,
    request: ReadFileRequest,
) -> Result<ReadFileResponse, Status> {
    fetched(shared, job, &request.r#ref)?.read(request).await.map_err(refusal)
}

fn fetched(shared: &Shared, job: &str, id: &str) -> Result<Fetched, Status> {
    let job = shared.jobs.get(job).map_err(refusal)?;
    let found = job.fetched.lock().get(id).cloned();
    found.ok_or_else(|| refusal(unsupported("reading the files of a result")))
}
