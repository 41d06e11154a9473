//! Looks behind a failing site: at the services that it depends on, and at their other clients.
//!
//! The clues come in this order: servers that have failed over, are absent or don't answer, clients that hold many
//! connections, jobs that run, changes just before the trouble, and new output. `relations` says which services are
//! behind and beside a site.

use std::cmp::Reverse;
use std::time::Duration;

use swarm_client::objects::{Service, Time};
use swarm_proto::reports::SiteTrouble;

use super::changes::{self, Change};
use super::scene::Scene;
use super::standbys;
use crate::finding::{Finding, listed, quoted, roughly, updating};
use crate::relations::{Unanswered, Use};

/// So many services are named for each kind of clue.
const NAMED_MAX: usize = 3;
/// A client with so many connections, and half of all, may leave none for the others.
const HOARDED_MIN: u32 = 10;

struct Surroundings<'a> {
    scene: &'a Scene<'a>,
    site: &'a Service,
    trouble: &'a SiteTrouble,
    behind: Vec<&'a Service>,
    beside: Vec<&'a Service>,
}

/// Adds the clues to the reason, each with a command to follow it.
pub(super) fn add(
    scene: &Scene,
    site: &Service,
    trouble: &SiteTrouble,
    finding: Finding,
) -> Finding {
    let behind = scene.relations.behind(site, &trouble.output);
    let beside = scene.relations.beside(site, &behind);
    let around = Surroundings { scene, site, trouble, behind, beside };
    let finding = match failover(scene, site, trouble) {
        Some(event) => finding.also(event),
        None => finding,
    };
    let finding = around.stopped_servers(finding);
    let finding = around.silent_server(finding);
    let finding = around.connections(finding);
    let finding = around.jobs(finding);
    let finding = around.changes(finding);
    around.output(finding)
}

/// Describes a failover of the site, or of a service behind it, at the time of the trouble.
pub(super) fn failover(scene: &Scene, site: &Service, trouble: &SiteTrouble) -> Option<String> {
    let lasted = Duration::from_millis(trouble.first_age_ms);
    let mut services = scene.relations.behind(site, &trouble.output).into_iter().chain([site]);
    let (slot, failover) =
        services.find_map(|service| standbys::failover_during(scene, service, lasted))?;
    Some(format!("{slot} has failed over from {} to {}", failover.lost_hostname, failover.hostname))
}

/// Whether the site, or a service behind it, waits for data on a node that is lost.
pub(super) fn has_lost_data(scene: &Scene, site: &Service, trouble: &SiteTrouble) -> bool {
    let services = scene.relations.behind(site, &trouble.output).into_iter().chain([site]);
    let mut slots = services.flat_map(|service| scene.slots.get(&service.id.0));
    slots.any(|data| !data.node_id.is_empty() && !scene.is_up(&data.node_id))
}

impl<'a> Surroundings<'a> {
    fn all(&self) -> impl Iterator<Item = &'a Service> {
        self.behind.iter().chain(&self.beside).copied()
    }

    fn stopped_servers(&self, mut finding: Finding) -> Finding {
        for server in self.behind.iter().filter(|server| server.is_scaled_to_zero()).take(NAMED_MAX)
        {
            let name = &server.spec.name;
            finding =
                finding.also(format!("service {name}, which it may need, has 0 replicas")).remedy(
                    format!("to start {name}"),
                    format!("docker service scale --detach {}=1", quoted(name)),
                );
        }
        finding
    }

    /// Names the first address that does not answer the site, or a service behind it.
    fn silent_server(&self, finding: Finding) -> Finding {
        let mut all = self.scene.relations.unanswered.iter();
        let Some(Unanswered { client, address, server }) =
            all.find(|silence| self.is_on_path(silence.client))
        else {
            return finding;
        };
        let name = &client.spec.name;
        let owner = server.map_or_default(|server| format!(" of service {}", server.spec.name));
        let finding =
            finding.also(format!("the connections of {name} to {address}{owner} get no answer"));
        if server.is_some() {
            return finding.remedy("to test the paths between the nodes", "swarm network check");
        }
        let purpose = format!(
            "on a node of {name}, to see whether that server is down or a firewall blocks it"
        );
        finding.remedy(purpose, format!("nc -vz -w 3 {}", host_and_port(address)))
    }

    fn is_on_path(&self, service: &Service) -> bool {
        service.id == self.site.id || self.behind.iter().any(|server| server.id == service.id)
    }

    /// Another client may hold all connections of a database, or a lock in it.
    fn connections(&self, mut finding: Finding) -> Finding {
        for server in self.behind.iter().take(NAMED_MAX) {
            let uses = self.scene.relations.uses.iter();
            let mut clients: Vec<&Use> = uses
                .filter(|usage| usage.server.id == server.id && usage.connections > 0)
                .collect();
            let total = clients.iter().map(|usage| usage.connections).fold(0, u32::saturating_add);
            clients.sort_by_key(|usage| Reverse(usage.connections));
            let name = &server.spec.name;
            let hoarder =
                clients.first().filter(|usage| usage.connections >= HOARDED_MIN.max(total / 2));
            if let Some(Use { client, connections, .. }) = hoarder {
                let client = &client.spec.name;
                finding = finding.also(format!(
                    "{client} holds {connections} of the {total} lasting connections to {name}"
                ));
                if *client != self.site.spec.name {
                    let purpose = format!(
                        "if {client} leaks connections, to restart it until that is mended"
                    );
                    finding = finding.remedy(purpose, updating(client, "--force"));
                    continue;
                }
            }
            clients.retain(|usage| self.beside.iter().any(|other| other.id == usage.client.id));
            if !clients.is_empty() {
                let names = listed(clients.iter().map(|usage| &*usage.client.spec.name));
                finding = finding.also(format!("{name} also has lasting connections from {names}"));
            }
            let mut others = clients
                .iter()
                .map(|usage| usage.client)
                .filter(|client| client.job_status.is_none());
            if let Some(other) = others.next().filter(|_| self.do_visitors_wait()) {
                let other = &other.spec.name;
                let purpose = format!("if {other} holds a lock in {name}, to restart it");
                finding = finding.remedy(purpose, updating(other, "--force"));
            }
        }
        finding
    }

    fn do_visitors_wait(&self) -> bool {
        self.trouble.wait_ms > 0
    }

    fn jobs(&self, mut finding: Finding) -> Finding {
        let jobs = self
            .all()
            .filter(|service| service.job_status.is_some())
            .filter_map(|job| Some((job, self.running_since(job)?)));
        for (job, began) in jobs.take(NAMED_MAX) {
            let name = &job.spec.name;
            let shared =
                self.behind.iter().find(|server| self.scene.relations.find(job, server).is_some());
            let shared =
                shared.map_or_default(|server| format!(", which uses {} too,", server.spec.name));
            let age = roughly(self.scene.now.since(began));
            finding = finding.also(format!("the job {name}{shared} has been running for {age}"));
            finding = if job.spec.mode.replicated_job.is_some() {
                let purpose =
                    format!("if {name} blocks the site, and may be stopped before its end");
                finding.remedy(purpose, format!("docker service scale --detach {}=0", quoted(name)))
            } else {
                with_logs(finding, job)
            };
        }
        finding
    }

    fn running_since(&self, job: &Service) -> Option<Time> {
        let running = self.scene.tasks(job).iter().filter(|task| task.runs());
        running.map(|task| task.created_at).min()
    }

    fn changes(&self, mut finding: Finding) -> Finding {
        let lasted = Duration::from_millis(self.trouble.first_age_ms);
        let changed = self.all().filter_map(|other| {
            Some((other, changes::before(self.scene, self.site, other, lasted)?))
        });
        let mut phrases = Vec::new();
        for (other, change) in changed.take(NAMED_MAX) {
            let name = &other.spec.name;
            phrases.push(match &change {
                Change::Created => format!("{name} was created"),
                Change::Updated(fields) => format!("{name} was updated{fields}"),
                Change::Restarted => format!("{name} got a new task"),
            });
            if matches!(change, Change::Updated(_)) && other.rollback_spec().is_some() {
                let undo = format!("docker service rollback --detach {}", quoted(name));
                finding = finding.remedy(
                    format!("if the update of {name} has caused it, and was no rollback"),
                    undo,
                );
            }
        }
        if phrases.is_empty() {
            finding
        } else {
            finding.also(format!("just before it began, {}", phrases.join(", and ")))
        }
    }

    /// Puts the other services' new lines before the site's own, as causes come before effects.
    fn output(&self, mut finding: Finding) -> Finding {
        let news = self
            .all()
            .filter_map(|other| Some((other, self.trouble.related_output.get(&other.id.0)?)));
        let news = Vec::from_iter(news.take(NAMED_MAX));
        if news.is_empty() {
            return finding;
        }
        let labelled = news.iter().copied().chain([(self.site, &self.trouble.output)]).flat_map(
            |(service, text)| {
                text.lines().map(move |line| format!("{}: {line}", service.spec.name))
            },
        );
        finding.output = Vec::from_iter(labelled).join("\n");
        let names = listed(news.iter().map(|(other, _)| &*other.spec.name));
        finding = finding.also(format!("the output of {names} has changed since this began"));
        news.into_iter().fold(finding, |finding, (other, _)| with_logs(finding, other))
    }
}

fn with_logs(finding: Finding, service: &Service) -> Finding {
    let name = quoted(&service.spec.name);
    finding
        .remedy(format!("to see what {name} says"), format!("docker service logs --tail 50 {name}"))
}

/// An address as the two arguments of `nc`: `::1 80` for `[::1]:80`.
fn host_and_port(address: &str) -> String {
    let Some((host, port)) = address.rsplit_once(':') else { return String::new() };
    format!("{} {port}", host.trim_matches(['[', ']']))
}
