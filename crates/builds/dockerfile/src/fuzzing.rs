//! Fuzz targets for Dockerfiles and ignore files.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde_json::json;

use crate::graph::Operation;
use crate::{Dockerfile, Error, ImageConfig, Options, Patterns, Plan, Planning};

/// Runs on arbitrary bytes and panics if an invariant does not hold.
pub type Target = fn(&[u8]);

/// The targets with their names.
pub const TARGETS: &[(&str, Target)] =
    &[("dockerfile", dockerfile), ("dockerignore", dockerignore)];

/// A Dockerfile is refused, or gives a well-formed plan.
fn dockerfile(data: &[u8]) {
    let options = Options { target_platform: "linux/amd64".to_owned(), ..Options::default() };
    let config = json!({ "config": { "Env": ["A=1"], "OnBuild": ["COPY --from=other a b"] } });
    let _ = plan(data, &options, config.as_object().expect("an object"));
}

/// Patterns are refused, or can be matched.
fn dockerignore(data: &[u8]) {
    let Ok(patterns) = Patterns::from_ignore_file(data) else { return };
    for pattern in patterns.to_vec().iter().take(8) {
        patterns.matches(Path::new(pattern));
    }
}

/// Plans with the same config for every base, and checks what [`Plan`] promises.
pub(crate) fn plan(data: &[u8], options: &Options, config: &ImageConfig) -> Result<Plan, Error> {
    let file = Dockerfile::parse(data)?;
    let mut configs = BTreeMap::new();
    let plan = loop {
        match file.plan(options, &configs)? {
            Planning::Done(plan) => break plan,
            Planning::Needs(bases) => {
                for (base, _) in bases {
                    assert!(
                        configs.insert(base, config.clone()).is_none(),
                        "a base is asked for once"
                    );
                }
            }
        }
    };
    let mut used = BTreeSet::from([plan.output]);
    for (index, node) in plan.nodes.iter().enumerate() {
        assert!(node.operation.inputs().iter().all(|input| input.0 < index));
        assert!(node.operation.sources().iter().all(|source| source.path.starts_with('/')));
        used.extend(node.operation.inputs());
    }
    assert_eq!(used.len(), plan.nodes.len(), "the output needs every node");
    let mut top = plan.output;
    for layer in plan.history.iter().rev().filter_map(|entry| entry.node) {
        assert_eq!(layer, top, "the history has every layer");
        top = plan.nodes[top.0].operation.inputs()[0];
    }
    std::assert_matches!(plan.nodes[top.0].operation, Operation::Scratch | Operation::Base(_));
    Ok(plan)
}

#[cfg(test)]
#[path = "../../../../tests/fuzz/replay.rs"]
mod replay;
