//! Turns the stages that the target needs into a graph of steps. Mirrors BuildKit's `dockerfile2llb`.

mod arguments;
mod copy;
mod mount;
mod run;
mod stage;
mod state;
mod survey;

use std::collections::BTreeMap;

use self::state::StageState;
use self::survey::{Origin, Survey};
use crate::budget::Budget;
use crate::error::Result;
use crate::file::Dockerfile;
use crate::graph::{Base, Lines, Node, NodeId, Operation};
use crate::plan::{HistoryEntry, ImageConfig, Instruction, Options, Plan, Planning};
use crate::variables::Variables;

pub(crate) fn plan(
    file: &Dockerfile,
    options: &Options,
    configs: &BTreeMap<Base, ImageConfig>,
) -> Result<Planning> {
    let budget = Budget::default();
    let globals = arguments::globals(file, options, &budget)?;
    let survey = Survey::new(file, options, configs, &globals, &budget)?;
    if !survey.missing.is_empty() {
        return Ok(Planning::Needs(survey.missing.into_iter().collect()));
    }
    let inputs =
        Inputs { file, options, configs, globals: &globals, survey: &survey, budget: &budget };
    let mut graph = Graph::default();
    let global_texts = file.globals.iter().map(|step| step.text.clone());
    graph.instructions.extend(global_texts.map(|text| Instruction { text, node: None }));
    for (index, steps) in &survey.needed {
        let state = stage::plan(inputs, &mut graph, *index, steps)?;
        graph.stages.insert(*index, state);
    }
    let history = graph.history(&survey);
    let target = graph.stages.remove(&survey.target).expect("the target is a needed stage");
    Ok(Planning::Done(Plan {
        nodes: graph.nodes,
        output: target.node,
        config: target.into_config(options),
        history,
        instructions: graph.instructions,
        warnings: file.warnings.clone(),
    }))
}

/// What all stages are planned from.
#[derive(Clone, Copy)]
struct Inputs<'a> {
    file: &'a Dockerfile,
    options: &'a Options,
    configs: &'a BTreeMap<Base, ImageConfig>,
    globals: &'a Variables,
    survey: &'a Survey<'a>,
    budget: &'a Budget,
}

/// The plan so far.
#[derive(Default)]
struct Graph {
    nodes: Vec<Node>,
    instructions: Vec<Instruction>,
    /// The results of stages, by their index.
    stages: BTreeMap<usize, StageState>,
    /// The entries that each stage adds to the history.
    histories: BTreeMap<usize, Vec<HistoryEntry>>,
    /// The nodes that all stages share.
    bases: BTreeMap<Base, NodeId>,
    context: Option<NodeId>,
}

impl Graph {
    /// Adds a node that the progress output does not show.
    fn add(&mut self, operation: Operation, lines: &Lines) -> NodeId {
        self.nodes.push(Node {
            operation,
            title: None,
            lines: Some(lines.clone()),
            ignores_cache: false,
        });
        NodeId(self.nodes.len() - 1)
    }

    /// The node of an origin; none for a stage that is not planned yet.
    fn node(&mut self, origin: &Origin, lines: &Lines) -> Option<NodeId> {
        match origin {
            Origin::Scratch => Some(self.add(Operation::Scratch, lines)),
            Origin::Stage(index) => self.stages.get(index).map(|state| state.node),
            Origin::Outside(base) => {
                let known = self.bases.get(base).copied();
                let node = known.unwrap_or_else(|| self.add(Operation::Base(base.clone()), lines));
                self.bases.insert(base.clone(), node);
                Some(node)
            }
        }
    }

    fn context(&mut self, lines: &Lines) -> NodeId {
        let node = self.context.unwrap_or_else(|| self.add(Operation::Context, lines));
        *self.context.insert(node)
    }

    /// The entries of the target and the stages that it builds on.
    fn history(&mut self, survey: &Survey) -> Vec<HistoryEntry> {
        let parent = |index: &usize| match survey.bases[*index] {
            Origin::Stage(parent) => Some(parent),
            _ => None,
        };
        let chain: Vec<usize> = std::iter::successors(Some(survey.target), parent).collect();
        chain.iter().rev().filter_map(|index| self.histories.remove(index)).flatten().collect()
    }
}
