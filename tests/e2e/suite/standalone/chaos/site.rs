//! The machines, and the faults applied to them.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use serde_json::Value;
use swarm_testkit::{Engine as _, Etcd, KeyStore as _, Lab, StockEngine};

use super::clients::{Diary, ask};
use super::faults::{Fault, How, MACHINES, Storm, Whom};
use super::verdict::Seen;
use crate::standalone::basics::engines;
use crate::standalone::high_availability::{PREFIX, Process, await_primary, managers};
use swarm_e2e::PATIENCE;

/// The TTL of the managers' leader lock.
const TTL: Duration = Duration::from_secs(3);

pub(super) struct Site {
    engines: Vec<StockEngine>,
    managers: Vec<Process>,
    store: Etcd,
    _agents: Vec<Process>,
    /// How many times each engine has stopped.
    ends: Vec<u32>,
    _lab: Lab,
}

impl Site {
    pub(super) fn start() -> Self {
        let lab = Lab::new();
        let store = Etcd::start(vec![lab.host("store")]);
        let (engines, addresses) = engines(&lab, MACHINES);
        let url = format!("{}/{PREFIX}", store.url());
        let agent = |(number, address): (usize, &str)| {
            let advertise = format!("--advertise={address}");
            Process::start(lab.host(&format!("agent{number}")), &["join", &advertise, &url])
        };
        let agents = addresses.split(',').enumerate().map(agent).collect();
        let managers = managers(&lab, &store, MACHINES, TTL);
        let site =
            Self { engines, managers, store, _agents: agents, ends: vec![0; MACHINES], _lab: lab };
        site.await_calm();
        site
    }

    pub(super) fn manager_sockets(&self) -> Vec<PathBuf> {
        self.managers.iter().map(swarm_testkit::Engine::socket).collect()
    }

    /// How many times an engine has stopped.
    pub(super) fn ends(&self, engine: usize) -> u32 {
        self.ends[engine]
    }

    /// Waits until one manager is the primary and all managers reach all engines.
    pub(super) fn await_calm(&self) {
        await_primary(&self.managers, PATIENCE);
        for manager in &self.managers {
            swarm_testkit::wait_until(PATIENCE, "a manager to reach all engines", || {
                let info = manager.docker(&["info"]).stdout;
                (info.matches("Status: Healthy").count() == MACHINES).then_some(())
            });
        }
    }

    /// Applies the faults of a storm, and returns when the last one is over.
    pub(super) fn suffer(&mut self, storm: &Storm, diary: &Diary) {
        let begun = Instant::now();
        for (at, is_begin, fault) in storm.moments() {
            std::thread::sleep(at.saturating_sub(begun.elapsed()));
            if is_begin {
                diary.tell(&fault.to_string());
                self.begin(fault);
            } else {
                self.end(fault);
                diary.tell(&format!("{:?} is back", fault.whom));
            }
        }
    }

    fn begin(&mut self, fault: Fault) {
        match fault.whom {
            Whom::Engine(number) => {
                let engine = &mut self.engines[number];
                if !matches!(fault.how, How::Hangs | How::CutOff) {
                    self.ends[number] += 1;
                }
                match fault.how {
                    How::Stopped => engine.stop(),
                    How::Killed => engine.kill(),
                    How::PowerCut => engine.kill_machine(),
                    How::Hangs => engine.signal(Signal::SIGSTOP),
                    How::CutOff | How::HalfDeaf => engine.host().cut_off(),
                }
            }
            Whom::Manager(number) => {
                let manager = &mut self.managers[number];
                match fault.how {
                    How::Stopped => manager.signal(Signal::SIGTERM),
                    How::Killed | How::PowerCut => manager.end(Signal::SIGKILL),
                    How::Hangs => manager.signal(Signal::SIGSTOP),
                    How::CutOff => manager.host().cut_off(),
                    How::HalfDeaf => {
                        let unheard = self.engines.iter().skip(1);
                        let unheard: Vec<_> =
                            unheard.map(|engine| engine.host().address()).collect();
                        manager.host().deafen(&unheard);
                    }
                }
            }
            Whom::Store => self.store.kill(),
        }
    }

    fn end(&mut self, fault: Fault) {
        match fault.whom {
            Whom::Engine(number) => {
                let engine = &mut self.engines[number];
                match fault.how {
                    How::Stopped | How::Killed | How::PowerCut => engine.restart(),
                    How::Hangs => engine.signal(Signal::SIGCONT),
                    How::CutOff | How::HalfDeaf => engine.host().reconnect(),
                }
            }
            Whom::Manager(number) => {
                let manager = &mut self.managers[number];
                match fault.how {
                    How::Stopped => {
                        // The manager may still be finishing requests.
                        manager.end(Signal::SIGKILL);
                        manager.restart();
                    }
                    How::Killed | How::PowerCut => manager.restart(),
                    How::Hangs => manager.signal(Signal::SIGCONT),
                    How::CutOff => manager.host().reconnect(),
                    How::HalfDeaf => manager.host().deafen(&[]),
                }
            }
            Whom::Store => self.store.restart(),
        }
    }

    /// All containers, as reported by the engines.
    pub(super) fn containers(&self) -> Vec<Seen> {
        let mut seen = Vec::new();
        for (number, engine) in self.engines.iter().enumerate() {
            let socket = engine.socket();
            let listed = json(&socket, "/containers/json?all=1");
            for id in listed.as_array().into_iter().flatten().filter_map(|one| one["Id"].as_str()) {
                let told = json(&socket, &format!("/containers/{id}/json"));
                let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
                seen.push(Seen {
                    name: text(&told["Name"]).trim_start_matches('/').to_owned(),
                    engine: number,
                    id: id.to_owned(),
                    is_up: told["State"]["Running"] == true,
                    started_at: text(&told["State"]["StartedAt"]),
                });
            }
        }
        seen
    }

    /// The container names that each manager lists, sorted.
    pub(super) fn listed(&self) -> Vec<Vec<String>> {
        let names = |manager: &Process| {
            let listed = json(&manager.socket(), "/containers/json?all=1");
            let names = listed.as_array().into_iter().flatten();
            let mut names: Vec<String> =
                names.filter_map(|one| one["Names"][0].as_str().map(str::to_owned)).collect();
            names.sort();
            names
        };
        self.managers.iter().map(names).collect()
    }
}

fn json(socket: &Path, path: &str) -> Value {
    let answer = ask(socket, "GET", path, "");
    answer.and_then(|(_, body)| serde_json::from_str(&body).ok()).unwrap_or_default()
}
