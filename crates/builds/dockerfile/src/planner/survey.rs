//! Finds what the target needs: stages, their `ONBUILD` triggers, and bases from outside the Dockerfile.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use swarm_docker_values::reference::AnyReference;

use super::arguments;
use crate::budget::{Budget, ENTRY_BYTES};
use crate::command::{Command, Setting};
use crate::error::{Error, Result, refuse};
use crate::expand::Expander;
use crate::file::{Dockerfile, Stage, Step};
use crate::graph::{Base, Lines};
use crate::plan::{ImageConfig, Options};
use crate::settings::strings;
use crate::variables::Variables;

/// What a trigger costs beside its text. Each stage repeats all triggers of its base, with their nodes.
const TRIGGER_BYTES: usize = 4096;

/// Where files come from.
#[derive(Debug, Clone)]
pub(super) enum Origin {
    Scratch,
    Stage(usize),
    Outside(Base),
}

/// How the stages depend on each other.
pub(super) struct Survey<'a> {
    options: &'a Options,
    /// The stages by name. The last one of a name wins.
    names: BTreeMap<&'a str, usize>,
    /// What each stage builds on.
    pub(super) bases: Vec<Origin>,
    pub(super) target: usize,
    /// The instructions of the stages that the target needs, with triggers in front.
    pub(super) needed: BTreeMap<usize, Vec<Cow<'a, Step>>>,
    /// The bases whose configs are not known yet.
    pub(super) missing: BTreeMap<Base, Lines>,
    /// The stages that each needed stage reads.
    reads: BTreeMap<usize, Vec<usize>>,
}

impl<'a> Survey<'a> {
    pub(super) fn new(
        file: &'a Dockerfile,
        options: &'a Options,
        configs: &BTreeMap<Base, ImageConfig>,
        globals: &Variables,
        budget: &Budget,
    ) -> Result<Self> {
        let mut survey = Self {
            options,
            names: BTreeMap::new(),
            bases: Vec::new(),
            target: file.stages.len() - 1,
            needed: BTreeMap::new(),
            missing: BTreeMap::new(),
            reads: BTreeMap::new(),
        };
        let expander = Expander { variables: globals, escape: file.escape, budget };
        for (index, stage) in file.stages.iter().enumerate() {
            let base = survey.base(stage, expander).map_err(|error| error.at(&stage.lines))?;
            survey.bases.push(base);
            survey.names.extend(stage.from.name.as_deref().map(|name| (name, index)));
        }
        if let Some(name) = arguments::target(options) {
            let unknown = || {
                Error::new(format!("target stage {name:?} could not be found"))
                    .suggest(name, survey.names.keys())
            };
            survey.target = survey.stage(name).ok_or_else(unknown)?;
        }
        let mut waiting = vec![survey.target];
        while let Some(index) = waiting.pop() {
            if !survey.needed.contains_key(&index) {
                let steps = survey.steps(file, index, configs, budget)?;
                survey.visit(index, &file.stages[index].lines, steps, configs)?;
                waiting.extend(&survey.reads[&index]);
            }
        }
        Ok(survey)
    }

    /// What the value of a `--from` stands for.
    pub(super) fn origin(&self, from: &str) -> Result<Origin> {
        if from.contains('$') {
            return refuse(
                "variable expansion is not supported for --from, \
                 define a new stage with FROM using ARG from global scope as a workaround",
            );
        }
        match from.parse::<i64>().map(usize::try_from) {
            Ok(Ok(index)) if index < self.bases.len() => Ok(Origin::Stage(index)),
            Ok(_) => refuse(format!("invalid stage index {from}")),
            Err(_) => self.named(from, None),
        }
    }

    /// Whether the stage `start` needs the stage `goal`, or is that stage.
    pub(super) fn leads(&self, start: usize, goal: usize) -> bool {
        let mut waiting = vec![start];
        let mut seen = BTreeSet::new();
        while let Some(index) = waiting.pop() {
            if seen.insert(index) {
                waiting.extend(self.reads.get(&index).into_iter().flatten());
            }
        }
        seen.contains(&goal)
    }

    fn stage(&self, name: &str) -> Option<usize> {
        self.names.get(name.to_lowercase().as_str()).copied()
    }

    /// The named context that takes the place of a stage.
    fn replacement(&self, stage: &Stage) -> Option<Base> {
        let name = stage.from.name.as_ref().filter(|name| self.options.contexts.contains(*name));
        name.cloned().map(Base::Context)
    }

    fn base(&self, stage: &Stage, expander: Expander) -> Result<Origin> {
        let name = expander.word(&stage.from.base)?;
        if name.is_empty() {
            return refuse(format!("base name ({}) should not be blank", stage.from.base));
        }
        let platform =
            stage.from.platform.as_deref().map(|text| platform(text, expander)).transpose()?;
        match self.replacement(stage) {
            Some(context) => Ok(Origin::Outside(context)),
            None => self.named(&name, platform),
        }
    }

    fn named(&self, name: &str, platform: Option<String>) -> Result<Origin> {
        if let Some(index) = self.stage(name) {
            return Ok(Origin::Stage(index));
        }
        if name == "scratch" {
            return Ok(Origin::Scratch);
        }
        let short = match AnyReference::parse(name) {
            Ok(AnyReference::Named(reference)) => reference.familiar(),
            Ok(AnyReference::Id(_)) => name.to_owned(),
            Err(error) => return refuse(format!("failed to parse stage name {name:?}: {error}")),
        };
        let spellings = [name, short.trim_suffix(":latest")];
        Ok(Origin::Outside(match spellings.iter().find_map(|it| self.options.contexts.get(*it)) {
            Some(context) => Base::Context(context.clone()),
            None => Base::Image { name: name.to_owned(), platform },
        }))
    }

    fn steps(
        &self,
        file: &'a Dockerfile,
        index: usize,
        configs: &BTreeMap<Base, ImageConfig>,
        budget: &Budget,
    ) -> Result<Vec<Cow<'a, Step>>> {
        let stage = &file.stages[index];
        if self.replacement(stage).is_some() {
            return Ok(Vec::new());
        }
        let own_trigger = |step: &Step| match &step.command {
            Command::Set(Setting::OnBuild(trigger)) => Some(trigger.clone()),
            _ => None,
        };
        let triggers = match &self.bases[index] {
            Origin::Scratch => Vec::new(),
            Origin::Stage(base) => {
                file.stages[*base].steps.iter().filter_map(own_trigger).collect()
            }
            Origin::Outside(base) => {
                strings(configs.get(base).and_then(|config| config.get("config")?.get("OnBuild")))
            }
        };
        let parse = |text: &String| {
            budget.spend(TRIGGER_BYTES + text.len() + text.split(' ').count() * ENTRY_BYTES)?;
            Step::trigger(text, &stage.lines).map(Cow::Owned)
        };
        triggers
            .iter()
            .map(parse)
            .chain(stage.steps.iter().map(|it| Ok(Cow::Borrowed(it))))
            .collect()
    }

    /// Records a needed stage and what it reads.
    fn visit(
        &mut self,
        index: usize,
        lines: &Lines,
        steps: Vec<Cow<'a, Step>>,
        configs: &BTreeMap<Base, ImageConfig>,
    ) -> Result<()> {
        let mut origins = vec![(self.bases[index].clone(), lines)];
        for step in &steps {
            for from in step.command.origins() {
                origins
                    .push((self.origin(from).map_err(|error| error.at(&step.lines))?, &step.lines));
            }
        }
        let reads = self.reads.entry(index).or_default();
        for (origin, lines) in origins {
            match origin {
                Origin::Stage(other) => reads.push(other),
                Origin::Outside(base) if !configs.contains_key(&base) => {
                    self.missing.entry(base).or_insert_with(|| lines.clone());
                }
                _ => {}
            }
        }
        self.needed.insert(index, steps);
        Ok(())
    }
}

fn platform(text: &str, expander: Expander) -> Result<String> {
    let platform = expander.word(text)?;
    let is_part = |part: &str| {
        !part.is_empty() && part.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c))
    };
    if platform.is_empty() {
        return refuse(format!("empty platform value from expression {text}"));
    }
    if platform.split('/').count() > 3 || !platform.split('/').all(is_part) {
        return refuse(format!(
            "failed to parse platform {text}: {platform:?} is not OS/ARCH[/VARIANT]"
        ));
    }
    Ok(platform)
}
