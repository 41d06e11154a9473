//! Services that are deployed again and again, so that addresses and names get new owners.

use std::collections::BTreeMap;

use swarm_e2e::{can_run, file};
use swarm_testkit::Engine;

use super::load::{Load, PAUSE, Route};
use super::setting;
use super::site::{HEALTH, PORT, Site, create_probes, ensure, eventually};
use super::truth::Service;
use crate::support::probe::{IMAGE, Place};

/// The default of `REDEPLOY_TASKS`. Enough to use most addresses twice.
const TASKS: usize = 40;
/// How often a stack is removed and deployed, unless `CHAOS_ROUNDS` says otherwise.
const STACK_ROUNDS: usize = 7;

/// moby#52661: after a redeploy, packets for a reused address still go to the node of its previous owner.
#[test]
#[ignore = "long: many rounds of tasks"]
fn a_reused_address_leads_to_its_new_task() {
    if !can_run() {
        return;
    }
    let site = Site::start(1, 2, "--subnet 10.9.0.0/27");
    let mut load = Load::new(PAUSE);
    let mut services = [("red", 2, 8080), ("blue", 3, 8081)].map(|(name, replicas, port)| {
        let all_at_once = "--update-order start-first --update-parallelism 0";
        let flags = format!("--replicas {replicas} -p {port}:80 {all_at_once} {HEALTH}");
        create_probes(&site.cluster[0], name, &flags);
        let service = site.await_service(name, replicas);
        Route::all(&site, &service).iter().for_each(|route| load.connections(route));
        service
    });
    let mut owners = BTreeMap::new();
    let mut started = 0;
    let mut reused = 0;
    while started < setting("REDEPLOY_TASKS").unwrap_or(TASKS) {
        for service in &services {
            site.on_manager(&format!("service update --detach --force {}", service.name));
        }
        for service in &mut services {
            *service = site.await_replaced(service);
            for address in service.addresses() {
                started += 1;
                reused += usize::from(owners.insert(address, service.name.clone()).is_some());
            }
        }
        load.assert_clean(&format!("after {started} tasks"));
    }
    assert!(reused > 0, "the subnet is too large for this test");
    load.finish(&format!("{started} tasks, {reused} of them on reused addresses"));
    site.await_agreement();
}

/// moby#29293: `stack deploy` fails while the network of the removed stack still exists.
#[test]
#[ignore = "long: many rounds of deployments"]
fn a_stack_can_be_deployed_right_after_its_removal() {
    if !can_run() {
        return;
    }
    let site = Site::start(1, 1, "");
    let stack = format!(
        "version: '3.8'
services:
  web:
    image: {IMAGE}
    command: probe --tcp {PORT}
    hostname: '{{{{.Service.Name}}}}-{{{{.Task.ID}}}}'
    ports: ['8080:{PORT}']
    deploy: {{ mode: global }}
networks:
  default:
    ipam: {{ config: [ {{ subnet: 10.9.0.0/28 }} ] }}
"
    );
    let path = file(&site.cluster, "stack.yml", stack.as_bytes());
    let deploy = format!("stack deploy --resolve-image never -c {} shop", path.display());
    site.on_manager(&deploy);
    // Some removals meet running tasks, and some meet tasks that are starting.
    let rounds = setting("CHAOS_ROUNDS").unwrap_or(STACK_ROUNDS);
    let mut done = 0;
    for removals in [0, 1, 2, 1, 3].into_iter().cycle() {
        if done == rounds {
            break;
        }
        let removals = removals.min(rounds - done);
        done += removals;
        for _ in 0..removals {
            site.on_manager("stack rm shop");
            site.on_manager(&deploy);
        }
        let web = eventually(|| {
            let web = Service::read(&site.cluster[0], "shop_web")?;
            ensure(web.tasks.len() == 2, || site.on_manager("stack ps --no-trunc shop"))
                .map(|()| web)
        });
        // `stack ps` may still list tasks of the removed service that are stopping.
        let tasks = site.on_manager("service ps --quiet shop_web");
        assert_eq!(tasks.lines().count(), 2, "no task has failed");
        for (node, entry_point) in site.cluster.daemons().iter().zip(site.entry_points(8080)) {
            let task = Place::container(node, &node.docker_line("ps --quiet --latest").ok());
            eventually(|| {
                let found = task.resolve("tasks.web").map_err(|error| error.to_string())?;
                ensure(found == web.addresses(), || format!("{found:?} for {web:?}"))
            });
            let outside = Place::host(&site.outside);
            for answer in [task.await_answer((web.vip, PORT)), outside.await_answer(entry_point)] {
                assert!(web.tasks.contains_key(&answer.host), "{answer:?} for {web:?}");
            }
        }
    }
    site.await_agreement();
    println!("{done} times removed and deployed at once");
}
