//! Plans one stage: its base, then its instructions in order.

use std::borrow::Cow;

use swarm_docker_values::reference::Reference;

use super::state::StageState;
use super::survey::Origin;
use super::{Graph, Inputs, arguments};
use crate::command::{Command, Setting};
use crate::error::{Error, Result, refuse};
use crate::expand::Expander;
use crate::file::Step;
use crate::graph::{Base, Directory, InlineFile, NodeId, Operation};
use crate::plan::{HistoryEntry, ImageConfig, Instruction};
use crate::{path, words};

/// Adds the nodes of a stage to the graph, and returns its result.
pub(super) fn plan(
    inputs: Inputs,
    graph: &mut Graph,
    index: usize,
    steps: &[Cow<Step>],
) -> Result<StageState> {
    let stage = &inputs.file.stages[index];
    let base = &inputs.survey.bases[index];
    let node = graph.node(base, &stage.lines).expect("a stage builds on an earlier one");
    let platform = &inputs.options.target_platform;
    let mut state = match base {
        Origin::Scratch => StageState::new(node, ImageConfig::new(), platform),
        Origin::Outside(base) => StageState::new(node, inputs.configs[base].clone(), platform),
        Origin::Stage(parent) => graph.stages[parent].clone(),
    };
    inputs.budget.spend(state.bytes()).map_err(|error| error.at(&stage.lines))?;
    state.settings.begin_stage();
    state.settings.fields.remove("OnBuild");

    let name = stage.from.name.clone().unwrap_or_else(|| format!("stage-{index}"));
    let is_listed = |names: &Vec<String>| {
        names.is_empty() || names.iter().any(|listed| listed.eq_ignore_ascii_case(&name))
    };
    let has_image = matches!(base, Origin::Outside(_));
    let mut planner = StagePlanner {
        inputs,
        graph,
        state,
        index,
        ignores_cache: inputs.options.no_cache.as_ref().is_some_and(is_listed),
        name,
        is_alone: inputs.file.stages.len() == 1
            && !steps.iter().any(|it| reads_others(&it.command)),
        number: 0,
        total: usize::from(has_image) + steps.iter().filter(|it| is_counted(&it.command)).count(),
    };
    if let Origin::Outside(base) = base {
        let title = format!("{}FROM {}", planner.next_prefix(), shown(base));
        planner.graph.nodes[node.0].title.get_or_insert(title);
    }
    let from = Instruction { text: stage.text.clone(), node: has_image.then_some(node) };
    planner.graph.instructions.push(from);
    for step in steps {
        planner.step(step).map_err(|error| error.at(&step.lines))?;
    }
    Ok(planner.state)
}

/// A stage while it is planned.
pub(super) struct StagePlanner<'a> {
    pub(super) inputs: Inputs<'a>,
    pub(super) graph: &'a mut Graph,
    pub(super) state: StageState,
    index: usize,
    name: String,
    ignores_cache: bool,
    /// The titles need no name of the stage.
    is_alone: bool,
    /// The numbers in titles such as `[2/4]`.
    number: usize,
    total: usize,
}

impl StagePlanner<'_> {
    fn step(&mut self, step: &Step) -> Result<()> {
        let before = self.state.node;
        let created_by = match &step.command {
            Command::From(_) => None,
            Command::Arg(arguments) => Some(self.declare(arguments)?),
            Command::Run(run) => Some(self.run(run, step)? + " # buildkit"),
            Command::Copy(copy) => Some(self.copy(copy, step)? + " # buildkit"),
            Command::Maintainer(author) => {
                self.state.image.insert("author".to_owned(), author.as_str().into());
                Some(format!("MAINTAINER {author}"))
            }
            Command::Set(setting) => self.set(setting, step)?,
        };
        let node = Some(self.state.node).filter(|node| *node != before);
        self.graph.instructions.push(Instruction { text: step.text.clone(), node });
        let entry = created_by.map(|created_by| HistoryEntry { created_by, node });
        self.graph.histories.entry(self.index).or_default().extend(entry);
        Ok(())
    }

    fn declare(&mut self, arguments: &[(String, Option<String>)]) -> Result<String> {
        let mut history = "ARG".to_owned();
        for (name, default) in arguments {
            let value =
                arguments::value(name, default.as_deref(), self.inputs.options, self.expander())?;
            history += &format!(" {name}");
            if let Some(value) = value.as_deref().or(self.inputs.globals.get(name)) {
                self.inputs.budget.spend(value.len())?;
                self.state.settings.visible.set(name, value);
                history += &format!("={value}");
            }
            let position = self.state.arguments.len();
            self.state.arguments.entry(name.clone()).or_insert(position);
        }
        Ok(history)
    }

    fn set(&mut self, setting: &Setting, step: &Step) -> Result<Option<String>> {
        let settings = &mut self.state.settings;
        let history = settings.apply(setting, self.inputs.file.escape, self.inputs.budget)?;
        match setting {
            Setting::Cmd(_) => settings.set("ArgsEscaped", true),
            Setting::Workdir(_) if settings.text("WorkingDir") != "/" => {
                let [path, owner] = ["WorkingDir", "User"].map(|it| settings.text(it).to_owned());
                self.inputs.budget.spend(owner.len())?;
                let title = self.plain_title(step);
                self.add_layer(
                    Operation::Directory(self.state.node, Directory { path, owner }),
                    title,
                    step,
                );
            }
            _ => {}
        }
        Ok(history)
    }

    pub(super) fn expander(&self) -> Expander<'_> {
        let escape = self.inputs.file.escape;
        let budget = self.inputs.budget;
        Expander { variables: &self.state.settings.visible, escape, budget }
    }

    /// The node of a `--from`, or of the context.
    pub(super) fn source(&mut self, from: Option<&str>, step: &Step) -> Result<NodeId> {
        let Some(from) = from else { return Ok(self.graph.context(&step.lines)) };
        let origin = self.inputs.survey.origin(from)?;
        self.graph.node(&origin, &step.lines).ok_or_else(|| {
            let name = &self.name;
            Error::new(match origin {
                Origin::Stage(other) if self.inputs.survey.leads(other, self.index) => {
                    format!("circular dependency detected on stage: {name}")
                }
                _ => format!(
                    "cannot copy from stage {from:?}, it needs to be defined before current stage {name:?}"
                ),
            })
        })
    }

    /// A node with the file of a heredoc.
    pub(super) fn inline(&mut self, file: InlineFile, step: &Step) -> Result<NodeId> {
        if !path::is_name(&file.name) {
            return refuse(format!("the name of the heredoc {:?} is not a file name", file.name));
        }
        Ok(self.graph.add(Operation::Files(vec![file]), &step.lines))
    }

    /// Makes an operation the stage's new top.
    pub(super) fn add_layer(&mut self, operation: Operation, title: String, step: &Step) {
        self.state.node = self.graph.add(operation, &step.lines);
        let node = &mut self.graph.nodes[self.state.node.0];
        (node.title, node.ignores_cache) = (Some(title), self.ignores_cache);
    }

    /// The next title, for an instruction that no shell reads.
    pub(super) fn plain_title(&mut self, step: &Step) -> String {
        let text = self.expander().word(&step.text).unwrap_or_else(|_| step.text.clone());
        self.title(&text, step)
    }

    /// The next title, with the expanded text of its instruction.
    pub(super) fn title(&mut self, text: &str, step: &Step) -> String {
        let (keyword, rest) = words::first(text);
        let trigger = if step.is_trigger { "ONBUILD " } else { "" };
        format!("{}{trigger}{} {rest}", self.next_prefix(), keyword.to_uppercase())
    }

    fn next_prefix(&mut self) -> String {
        self.number += 1;
        let number = self.number;
        let total = self.total;
        let width = self.total.to_string().len();
        let name = if self.is_alone { String::new() } else { format!("{} ", self.name) };
        format!("[{name}{number:width$}/{total}] ")
    }
}

fn is_counted(command: &Command) -> bool {
    matches!(command, Command::Run(_) | Command::Copy(_) | Command::Set(Setting::Workdir(_)))
}

/// BuildKit counts the source of each `--from` and `--mount` as another stage.
fn reads_others(command: &Command) -> bool {
    !command.origins().is_empty() || matches!(command, Command::Run(run) if !run.mounts.is_empty())
}

fn shown(base: &Base) -> String {
    match base {
        Base::Image { name, .. } if !name.starts_with("sha256:") => {
            Reference::parse(name).map_or_else(|_| name.clone(), |it| it.or_latest().to_string())
        }
        Base::Image { name, .. } | Base::Context(name) => name.clone(),
    }
}
