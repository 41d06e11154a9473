//! Runs the commands of the README and the user guide, page by page, and compares their output with what the page shows.
//!
//! Each page gets new machines, which its scene in `data/guide` prepares. `GUIDE_PAGES` names the pages or
//! directories to run, or is `all`. Without it, the pages run whose scene says `short`.

#![expect(clippy::print_stdout, reason = "the test prints what it runs, and why it skips the rest")]

mod capture;
mod page;
mod scene;
mod setting;
mod shell;

use std::fs;
use std::time::Instant;

use swarm_e2e::can_run;
use swarm_testkit::{Software, optional, optional_tool};

use crate::reference::documents::{guide_pages, repository};
use crate::support::cli_plugins::compose_for_stacks;
use capture::Capture;
use page::Command;
use scene::{Cue, Scene, Step};
use setting::Setting;
use shell::Site;

#[test]
fn commands_do_what_the_pages_say() {
    if !can_run() {
        return;
    }
    let wanted = std::env::var("GUIDE_PAGES").unwrap_or_default();
    let wanted: Vec<&str> = wanted.split_whitespace().collect();
    let mut scenes = scene::read_all(&repository().join("tests/e2e/data/guide"));
    let mut pages = guide_pages();
    pages.push(("README".to_owned(), repository().join("README.md")));
    let mut count = 0;
    let mut failures = Vec::new();
    for (name, path) in pages {
        let commands = page::commands(&fs::read_to_string(&path).expect("read a page"));
        if commands.is_empty() {
            continue;
        }
        let scene = scenes.remove(&name).unwrap_or_else(Scene::usual);
        let is_wanted = match wanted[..] {
            [] => scene.is_short,
            ["all"] => true,
            _ => name.split('/').chain([name.as_str()]).any(|part| wanted.contains(&part)),
        };
        if !is_wanted {
            continue;
        }
        count += 1;
        println!("== {name}");
        let start = Instant::now();
        if let Err(failure) =
            play(&mut Site::new(&path, &scene.hosts, Setting::Private), &commands, &scene)
        {
            println!("FAILED: {failure}");
            failures.push(name);
        }
        println!("   {:.0?}", start.elapsed());
    }
    assert!(count > 0, "GUIDE_PAGES names no page with commands");
    assert!(scenes.is_empty(), "scenes without a page: {:?}", scenes.keys());
    assert!(failures.is_empty(), "these pages failed: {failures:?}");
}

#[test]
#[ignore = "long: a variant of the tutorial"]
fn the_tutorial_works_with_public_addresses() {
    play_tutorial(Setting::Public);
}

#[test]
#[ignore = "long: a variant of the tutorial"]
fn the_tutorial_works_behind_nat() {
    play_tutorial(Setting::Nat);
}

#[test]
#[ignore = "long: a variant of the tutorial"]
fn the_tutorial_works_with_only_ipv6() {
    play_tutorial(Setting::Ipv6);
}

/// Runs the tutorial on machines whose links are public, so that none of its data may be readable there.
fn play_tutorial(setting: Setting) {
    if !can_run() || compose_for_stacks().is_none() || !Software::require_tools() {
        return;
    }
    let path = repository().join("docs/guide/start/tutorial.md");
    let commands = page::commands(&fs::read_to_string(&path).expect("read a page"));
    let scene = &scene::read_all(&repository().join("tests/e2e/data/guide"))["start/tutorial"];
    let mut site = Site::new(&path, &scene.hosts, setting);
    let data = r"INSERT INTO|CREATE TAB|, visitor \d|greeting\.txt|Welcome|shop\.example\.org";
    let capture = Capture::start(site.lab(), data);
    play(&mut site, &commands, scene).unwrap_or_else(|failure| panic!("{failure}"));
    let found = capture.finish();
    assert!(!found.with_clients.is_empty(), "the capture lacks even the answers to curl");
    assert!(found.between_nodes.is_empty(), "readable between nodes: {:?}", found.between_nodes);
}

/// Runs a page until its first failure.
fn play(site: &mut Site, commands: &[Command], scene: &Scene) -> Result<(), String> {
    let mut cues = scene.cues.iter().peekable();
    let plain = Cue::default();
    let cue_of =
        |command: &Command| cues.next_if(|cue| command.text.starts_with(&cue.at)).unwrap_or(&plain);
    let matched: Vec<&Cue> = commands.iter().map(cue_of).collect();
    if let Some(cue) = cues.next() {
        return Err(format!("no command begins with `{}`", cue.at));
    }
    if let Some(condition) = prepare(site, 0, &scene.opening)? {
        skip("the page", condition);
        return Ok(());
    }
    for (command, cue) in commands.iter().zip(matched) {
        check_command(site, command, cue)
            .map_err(|error| format!("line {}: {error}", command.line))?;
    }
    site.interrupt()
}

fn skip(what: &str, condition: &str) {
    let is_tool = condition.contains("command -v") || condition == "has_new_cli";
    let report = if is_tool { optional_tool } else { optional };
    let _ = report(false, &format!("{what} needs {condition}"));
}

/// Takes the steps before a command. Returns the condition that does not hold, if any.
fn prepare<'a>(site: &mut Site, host: usize, cue: &'a Cue) -> Result<Option<&'a str>, String> {
    for step in &cue.steps {
        match step {
            Step::Needs(script) if !site.run_scene_line(host, script)?.succeeded => {
                return Ok(Some(script));
            }
            Step::Needs(_) => {}
            Step::Do(script) => site.run_scene_line(host, script)?.check(true, &[])?,
            Step::Until(script) => {
                shell::retry(|| site.run_scene_line(host, script)?.check(true, &[]))?;
            }
            Step::Interrupt => site.interrupt()?,
            Step::CsiPlugin => site.start_csi_plugins(),
            Step::Compose => match compose_for_stacks().filter(|_| Software::require_tools()) {
                Some(plugin) => site.provide_compose(&plugin),
                None => return Ok(Some("Compose")),
            },
        }
    }
    Ok(None)
}

fn check_command(site: &mut Site, command: &Command, cue: &Cue) -> Result<(), String> {
    let title = command.text.lines().next().unwrap_or_default();
    if let Some(reason) = &cue.skip {
        println!("skipped: {title}: {reason}");
        return Ok(());
    }
    let host = cue.host.as_ref().or(command.host.as_ref()).map_or(0, |name| site.number(name));
    if let Some(condition) = prepare(site, host, cue)? {
        skip(&format!("`{title}`"), condition);
        return Ok(());
    }
    println!("$ {title}");
    let mut script = command.text.clone();
    for (from, to) in &cue.replacements {
        if !script.contains(from) {
            return Err(format!("the command has no `{from}`"));
        }
        script = script.replace(from, to);
    }
    let shown = page::patterns(&command.output, &cue.varying);
    let then = |site: &mut Site| {
        cue.then.iter().try_for_each(|script| {
            shell::retry(|| site.run_scene_line(host, script)?.check(true, &[]))
        })
    };
    if cue.stays {
        let job = site.start(host, &script);
        shell::retry(|| site.so_far(job).check(true, &shown))?;
        let result = then(site);
        return site.so_far(job).check(true, &[]).and(result);
    }
    let first = site.run_as_user(host, &script, cue)?;
    if let Err(error) = first.check(!cue.fails, &shown) {
        if !(cue.retry || first.is_out_of_sequence()) {
            return Err(error);
        }
        shell::retry(|| site.run_as_user(host, &script, cue)?.check(!cue.fails, &shown))?;
    }
    then(site)
}
