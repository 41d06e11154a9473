//! The releases of stacks, as `swarm releases` lists them.

use maud::{Html, html};
use swarm_deploy::plan;
use swarm_proto::releases::release::State;
use swarm_proto::releases::{Release, step};

use super::index::Swarm;
use super::parts::{
    ROWS, Tone, action, answered, badge, moment, output, paged_newest_first, plain, search, table,
};
use crate::action::Action;
use crate::live::releases::{STACKS_MAX, stacks};
use crate::route::{PageRoute, Query, Tab};
use crate::view::View;

/// A release may have hundreds of steps.
const STEPS_MAX: usize = 3;

pub(super) fn render(swarm: &Swarm, view: &View) -> Html {
    let count = stacks(swarm.lists).len();
    html! {
        div.heading { h1 { "Releases" } (search(&view.query, "Search releases")) }
        @if count > STACKS_MAX {
            p.notice.idle { "These are the releases of only " (STACKS_MAX) " of " (count) " stacks. Each stack's page has its own." }
        }
        (section(swarm, view))
    }
}

pub(super) fn section(swarm: &Swarm, view: &View) -> Html {
    answered(&view.releases, "Reading the releases.", |releases| list(swarm, releases, &view.query))
}

/// What a rollback would change.
pub(super) fn changes(release: &Release) -> Html {
    let lines = plan::lines(release);
    html! {
        @if lines.is_empty() { p { "No service would change." } } @else {
            ul {
                @for line in lines.iter().take(ROWS) { li { (plain(line)) } }
                @if lines.len() > ROWS { li { (lines.len() - ROWS) " more" } }
            }
        }
        @for warning in release.warnings.iter().take(ROWS) { p.notice.warning { (plain(warning)) } }
    }
}

fn list(swarm: &Swarm, releases: &[Release], query: &Query) -> Html {
    let matches = |it: &&Release| {
        query.search.is_empty()
            || query.matches(&[
                &it.stack,
                &it.user,
                &it.git_commit,
                plan::state(it),
                &plan::summary(it),
            ])
    };
    let found = Vec::from_iter(releases.iter().filter(matches));
    let (shown, footer) = paged_newest_first(&found, ROWS, query, "releases");
    let rows = html! {
        @for release in shown {
            tr.stacked data-key={ (release.stack) " " (release.number) } {
                td { a href=(PageRoute::Stack(release.stack.clone(), Tab::Releases)) { (plain(&release.stack)) } " " b { (release.number) } }
                td { (badge(tone(release), plan::state(release))) }
                td { (moment(release.started_ms)) }
                td.note data-label="By" { (plain(&release.user)) }
                td { @if !release.git_commit.is_empty() { code { (plain(&release.git_commit)) } } }
                td.text { (plain(&plan::summary(release))) (progress(release)) }
                td { @if let Some(rollback) = rollback(release, releases) { (action(swarm, rollback)) } }
            }
        }
    };
    html! {
        (table(&["Release", "Outcome", "Time", "User", "Commit", "Changes", ""], &rows))
        (footer)
        @if releases.is_empty() { p.quiet { "Each " code { "swarm deploy" } " makes a release." } }
    }
}

/// A stack can return to a release that was deployed whole and is not its last one, while none runs.
fn rollback(release: &Release, all: &[Release]) -> Option<Action> {
    let last = all.iter().filter(|it| it.stack == release.stack).max_by_key(|it| it.number)?;
    let is_possible = release.state() == State::Deployed
        && release.number < last.number
        && last.state() != State::Running;
    let stack = release.stack.clone();
    is_possible.then_some(Action::Return { stack, number: release.number, last: last.number })
}

fn tone(release: &Release) -> Tone {
    match release.state() {
        State::Running => Tone::Busy,
        State::Deployed if release.is_broken() => Tone::Bad,
        State::Deployed => Tone::Good,
        State::Failed => Tone::Bad,
        State::Stopped => Tone::Idle,
    }
}

/// What a release waits for, or why it has failed.
fn progress(release: &Release) -> Html {
    let steps = release.steps.iter().filter(|step| match step.state() {
        step::State::Failed => true,
        step::State::Blocked | step::State::Starting => release.state() == State::Running,
        _ => false,
    });
    html! {
        @if !release.error.is_empty() { div.quiet { (plain(&release.error)) } }
        @if let Some(breakage) = plan::breakage(release) { div.quiet { (plain(&breakage)) } }
        @for step in steps.take(STEPS_MAX) {
            div.quiet { (plain(&step.service)) ": " (plain(&step.message)) }
            @if let Some(failure) = &step.failure { (output(&failure.output)) }
        }
    }
}
