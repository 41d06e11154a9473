//! What an image was built from, in a form that is the same on every node.
//!
//! An image's ID depends on the cache, since files and steps carry times. By the inputs, `swarm deploy` sees that a build
//! on one manager is as good as the one that runs. They are kept in memory, and not in the image, whose ID they would change.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use serde::Serialize;
use serde_json::Value;
use swarm_dockerfile::Plan;
use swarm_dockerfile::graph::{Base, Node, NodeId, Operation};
use swarm_image::Digest;

use crate::files::{Files, Stack};
use crate::job::Job;
use crate::step::{self, Work};
use crate::{Context, ImageConfig};

/// A client asks right after its builds, so this only has to exceed the images of the largest project.
const REMEMBERED_MAX: usize = 1000;
/// The parts of a config that affect containers.
const EFFECTIVE_FIELDS: [&str; 4] = ["architecture", "config", "os", "variant"];
/// These labels describe the client, and not the project.
const CLIENT_LABELS: [&str; 2] = ["com.docker.compose.version", "com.docker.compose.image.builder"];

/// The inputs of a build.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Inputs {
    /// Covers the base images, the steps, the files that they read, and the config.
    digest: Digest,
    /// Identifies the results that were made with `--no-cache`, if there are any. The user has wanted them to be new.
    #[serde(skip_serializing_if = "Option::is_none")]
    forced: Option<Digest>,
    /// The IDs of the base images, by their names. One that was built here has its `digest` instead, and adds its bases.
    bases: BTreeMap<String, Digest>,
}

/// The inputs of the images that were built last, by their IDs. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct RecentInputs(Arc<Mutex<VecDeque<(Digest, Inputs)>>>);

/// Goes through the nodes of a plan in their order.
struct Survey<'a> {
    job: &'a Arc<Job>,
    results: &'a [Option<Files>],
    /// The digest of each earlier node that yields a stack.
    digests: Vec<Option<Digest>>,
    forced: Vec<String>,
    bases: BTreeMap<String, Digest>,
}

impl Inputs {
    /// `None` if a stage was left out for an imported cache, or if a source can't be read again.
    pub(crate) async fn of(job: &Arc<Job>, plan: &Plan, results: &[Option<Files>]) -> Option<Self> {
        let mut survey = Survey {
            job,
            results,
            digests: Vec::new(),
            forced: Vec::new(),
            bases: BTreeMap::new(),
        };
        for (node, result) in plan.nodes.iter().zip(results) {
            let digest = match (result.as_ref()?, Work::of(&node.operation)) {
                (Files::Directory(_), _) => None,
                (Files::Stack(stack), Some(work)) => Some(survey.step(node, &work, stack).await?),
                (Files::Stack(stack), None) => Some(survey.base(node, stack)?),
            };
            survey.digests.push(digest);
        }
        let files = survey.part(plan.output, "/").await?;
        let forced = survey.forced.join(" ");
        Some(Self {
            digest: step::key(&(files, effective(&plan.config))).ok()?,
            forced: (!forced.is_empty()).then(|| Digest::of(forced.as_bytes())),
            bases: survey.bases,
        })
    }
}

impl RecentInputs {
    pub(crate) fn get(&self, image: &Digest) -> Option<Inputs> {
        self.0.lock().iter().find(|(id, _)| id == image).map(|(_, inputs)| inputs.clone())
    }

    pub(crate) fn insert(&self, image: &Digest, inputs: Inputs) {
        let mut all = self.0.lock();
        all.retain(|(id, _)| id != image);
        all.push_front((image.clone(), inputs));
        all.truncate(REMEMBERED_MAX);
    }
}

impl Survey<'_> {
    async fn step(&mut self, node: &Node, work: &Work, result: &Stack) -> Option<Digest> {
        let snapshot = result.top()?;
        if snapshot.is_forced() {
            self.forced.push(snapshot.id.clone());
        }
        let mut parts = vec![self.part(*node.operation.inputs().first()?, "/").await?];
        let sources = node.operation.sources();
        // The files of a stage may differ from node to node, so they count by what they were made from.
        if sources.iter().any(|source| self.digests[source.node.0].is_some()) {
            for source in sources {
                parts.push(self.part(source.node, &source.path).await?);
            }
        } else {
            parts.push(snapshot.content()?);
        }
        work.key(self.job, "inputs", None, &parts).ok()
    }

    /// The digest of a node's whole stack, or of a path in its directory.
    async fn part(&self, id: NodeId, path: &str) -> Option<Digest> {
        match &self.digests[id.0] {
            Some(digest) => Some(digest.clone()),
            None => step::read_path(self.job, self.results[id.0].as_ref()?, path).await.ok(),
        }
    }

    fn base(&mut self, node: &Node, stack: &Stack) -> Option<Digest> {
        let Operation::Base(Base::Image { name, .. } | Base::Context(name)) = &node.operation
        else {
            return Some(stack.key.clone());
        };
        if let Some(Context::Built(built)) = self.job.request.contexts.get(name) {
            return Some(self.include(built.inputs.clone()?));
        }
        let id = &stack.base.as_ref()?.image().id;
        // Other nodes get an image of a registry from there, and know only its ID.
        let names = self.job.engine.images().names(id);
        let is_published = names.iter().any(|name| name.digest().is_some());
        let inputs = self.job.recent_inputs.get(id).filter(|_| !is_published);
        let digest = inputs.map_or_else(|| id.clone(), |inputs| self.include(inputs));
        self.bases.insert(name.clone(), digest.clone());
        Some(digest)
    }

    /// Adds the inputs of a base that was built here, and returns their digest.
    fn include(&mut self, inputs: Inputs) -> Digest {
        self.forced.extend(inputs.forced.map(|digest| digest.to_string()));
        self.bases.extend(inputs.bases);
        inputs.digest
    }
}

fn effective(config: &ImageConfig) -> Value {
    let mut effective = config.clone();
    effective.retain(|name, _| EFFECTIVE_FIELDS.contains(&name.as_str()));
    let mut effective = Value::Object(effective);
    if let Some(Value::Object(labels)) = effective.pointer_mut("/config/Labels") {
        labels.retain(|name, _| !CLIENT_LABELS.contains(&name.as_str()));
    }
    effective
}
