//! The question before an action: what it interrupts, and the command that does the same.

use maud::{Markup, html};
use swarm_client::objects::{Availability, NodeId, ServiceId};
use swarm_status::counted;

use super::index::Swarm;
use super::parts::{command, plain};
use super::settings;
use crate::action::{Action, Proposal};
use crate::settings::differences;
use crate::view::{Dialog, Message, Request};

pub(super) fn verb(action: &Action) -> &'static str {
    match action {
        Action::Scale(_) => "Scale",
        Action::Restart(_) => "Restart",
        Action::RollBack(_) => "Roll back",
        Action::Drain(_) => "Drain",
        Action::Activate(_) => "Activate",
    }
}

pub(super) fn render(swarm: &Swarm, Dialog { proposal, request }: &Dialog) -> Markup {
    let verb = verb(&proposal.action);
    let is_sent = matches!(request, Request::Sent);
    html! {
        dialog #dialog aria-labelledby="question" {
            form data-send=(Message::Confirm) {
                @if let Request::Answered(warnings) = request {
                    h2 #question { "Done, with a warning" }
                    @for warning in warnings { p.notice.warning { (plain(warning)) } }
                    div.actions { button #close type="button" data-send=(Message::Cancel) autofocus { "Close" } }
                } @else {
                    h2 #question { (verb) " " (proposal.name) "?" }
                    div #effect { (effect(swarm, proposal)) }
                    (command(&proposal.command()))
                    @if let Request::Failed(error) = request { p.notice.bad role="alert" { (plain(error)) } }
                    div.actions #answers {
                        button type="button" data-send=(Message::Cancel) disabled[is_sent] autofocus { "Cancel" }
                        button.primary disabled[is_sent] { @if is_sent { "Waiting for the daemon" } @else { (verb) } }
                    }
                }
            }
        }
    }
}

fn effect(swarm: &Swarm, proposal: &Proposal) -> Markup {
    let running = |id: &ServiceId| swarm.tasks(|task| task.runs() && task.service_id == *id).len();
    html! {
        @match &proposal.action {
            Action::Scale(id) => {
                label { "Replicas " input #replicas type="number" min="0" value=[proposal.replicas] required autofocus; }
                @match proposal.replicas.map_or(0, |replicas| running(id).saturating_sub(replicas)) {
                    0 => p { "The running tasks keep running." },
                    stopped => p.notice.warning { "This stops " (stopped) " of " (counted(running(id), "running task")) "." },
                }
            }
            Action::Restart(id) => p {
                @if swarm.services.get(id).is_some_and(|it| it.job_status.is_some()) { "This runs the job again. " } @else {
                    "This replaces " (counted(running(id), "running task")) ", at the pace of the service's update settings. "
                }
                "If a manager has a newer build of the image, the new tasks run that build."
            },
            Action::RollBack(id) => {
                p { "This returns to the previous version, and replaces the tasks that differ from it." }
                @if let Some(service) = swarm.services.get(id) {
                    (settings::changes(&differences(&service.spec.json(), &proposal.previous_spec), false))
                }
            }
            Action::Drain(id) => (drain(swarm, id)),
            Action::Activate(_) => p { "The node gets tasks again. Running tasks move here only if their service rebalances." },
        }
    }
}

fn drain(swarm: &Swarm, id: &NodeId) -> Markup {
    let running = swarm.tasks(|task| task.runs() && task.node_id == *id).len();
    let mut others = swarm.lists.nodes.iter().filter(|node| node.id != *id && !node.is_down());
    html! {
        p {
            "This stops " (counted(running, "task")) " here. Replicated services start new ones on other nodes. "
            "Local volumes stay behind, unless their service has the label " code { "swarm.volumes=move" } "."
        }
        @if !others.any(|node| node.spec.availability == Availability::Active) {
            p.notice.bad { "No other node is active and ready, so the tasks have nowhere to go." }
        }
    }
}
