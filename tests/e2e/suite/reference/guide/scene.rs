//! Reads the scenes: what a page takes for granted, and how its commands are run. `data/guide/README.md` has the
//! format.

use std::collections::BTreeMap;
use std::path::Path;

use crate::reference::documents::files;

#[derive(Debug, Default)]
pub(super) struct Scene {
    pub(super) is_short: bool,
    /// `NAME` or `NAME=ADDRESS`.
    pub(super) hosts: Vec<String>,
    /// The steps before the first command.
    pub(super) opening: Cue,
    /// In the order of their commands.
    pub(super) cues: Vec<Cue>,
}

/// How one command is run.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent words of the format")]
pub(super) struct Cue {
    /// The beginning of the command.
    pub(super) at: String,
    pub(super) host: Option<String>,
    pub(super) steps: Vec<Step>,
    pub(super) skip: Option<String>,
    pub(super) replacements: Vec<(String, String)>,
    pub(super) input: Option<String>,
    pub(super) varying: Vec<String>,
    pub(super) then: Vec<String>,
    pub(super) fails: bool,
    pub(super) retry: bool,
    pub(super) stays: bool,
    pub(super) terminal: bool,
}

/// Something that happens before a command.
#[derive(Debug)]
pub(super) enum Step {
    Needs(String),
    Do(String),
    Until(String),
    Interrupt,
    CsiPlugin,
    Compose,
}

impl Scene {
    /// The scene of a page that has none: a swarm of one node.
    pub(super) fn usual() -> Self {
        let opening = Cue { steps: vec![Step::Do("swarm_of node1".into())], ..Cue::default() };
        Self { hosts: vec!["node1".into()], opening, ..Self::default() }
    }

    fn add(&mut self, word: &str, rest: String) {
        let cue = self.cues.last_mut().unwrap_or(&mut self.opening);
        match word {
            "short" => self.is_short = true,
            "hosts" => self.hosts = rest.split(' ').map(str::to_owned).collect(),
            "at" => self.cues.push(Cue { at: rest, ..Cue::default() }),
            "on" => cue.host = Some(rest),
            "needs" => cue.steps.push(Step::Needs(rest)),
            "do" => cue.steps.push(Step::Do(rest)),
            "until" => cue.steps.push(Step::Until(rest)),
            "interrupt" => cue.steps.push(Step::Interrupt),
            "csi-plugin" => cue.steps.push(Step::CsiPlugin),
            "compose" => cue.steps.push(Step::Compose),
            "skip" if !rest.is_empty() => cue.skip = Some(rest),
            "replace" => {
                let (from, to) = rest.split_once(" => ").expect("replace FROM => TO");
                cue.replacements.push((from.to_owned(), to.to_owned()));
            }
            "input" => cue.input = Some(rest),
            "varies" => cue.varying.push(rest),
            "then" => cue.then.push(rest),
            "fails" => cue.fails = true,
            "retry" => cue.retry = true,
            "stays" => cue.stays = true,
            "terminal" => cue.terminal = true,
            _ => panic!("not a line of a scene: {word} {rest}"),
        }
    }
}

/// Returns the scenes of all files in a directory, by the name of their page.
pub(super) fn read_all(directory: &Path) -> BTreeMap<String, Scene> {
    let mut scenes: Vec<(String, Scene)> = Vec::new();
    for path in files(directory, "scenes") {
        let text = std::fs::read_to_string(path).expect("read scenes");
        for line in text.lines().map(str::trim).filter(|it| !it.is_empty() && !it.starts_with('#'))
        {
            let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
            if word == "page" {
                scenes.push((rest.into(), Scene { opening: Cue::default(), ..Scene::usual() }));
            } else {
                scenes.last_mut().expect("a page first").1.add(word, rest.to_owned());
            }
        }
    }
    scenes.into_iter().collect()
}
