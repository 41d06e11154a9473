//! Clients that send requests to random managers. Each has its own container names, and retries until a request
//! succeeds.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::json;

use swarm_e2e::IMAGE;

/// Response timeout, after which a client tries another manager.
const ANSWER_TIME: Duration = Duration::from_secs(20);
const RETRY: Duration = Duration::from_millis(300);
/// How long a client retries. All faults are over by then, so the request must succeed.
const PATIENCE: Duration = Duration::from_secs(180);
/// The error that Docker 20.10 keeps returning for some containers after its daemon was killed. They have to be
/// recreated.
const STUCK: &str = ": already exists";
const NAMES: usize = 5;
/// Pause between two changes, in milliseconds.
const PAUSE: std::ops::Range<u64> = 0..1500;

/// The state that a client has requested for a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Wish {
    Absent,
    Made,
    Runs,
    Stopped,
}

/// The history of the run, and the requested states.
#[derive(Debug)]
pub(super) struct Diary {
    begun: Instant,
    pages: Mutex<Pages>,
}

#[derive(Debug, Default)]
struct Pages {
    wishes: BTreeMap<String, Wish>,
    touched: BTreeSet<String>,
    /// Container names, each with a request and its result.
    history: Vec<(String, String)>,
    changes: usize,
}

impl Diary {
    pub(super) fn new(begun: Instant) -> Self {
        Self { begun, pages: Mutex::default() }
    }

    /// Records and prints an event that affects a machine.
    pub(super) fn tell(&self, text: &str) {
        println!("{:6.1} {text}", self.begun.elapsed().as_secs_f64());
        self.note("", text);
    }

    fn note(&self, name: &str, text: &str) {
        let line = format!("{:6.1} {text}", self.begun.elapsed().as_secs_f64());
        self.pages().history.push((name.to_owned(), line));
    }

    fn wish(&self, name: &str, wish: Wish) {
        let mut pages = self.pages();
        pages.wishes.insert(name.to_owned(), wish);
        pages.touched.insert(name.to_owned());
        pages.changes += 1;
    }

    /// Returns the requested states, and the names that were changed since the last call.
    pub(super) fn take(&self) -> (BTreeMap<String, Wish>, BTreeSet<String>) {
        let mut pages = self.pages();
        (pages.wishes.clone(), std::mem::take(&mut pages.touched))
    }

    /// The history of one container, together with that of the machines.
    pub(super) fn history(&self, name: &str) -> String {
        let pages = self.pages();
        let lines = pages.history.iter().filter(|(of, _)| of.is_empty() || of == name);
        let lines: Vec<&str> = lines.map(|(_, line)| line.as_str()).collect();
        lines[lines.len().saturating_sub(60)..].join("\n")
    }

    pub(super) fn summary(&self) -> String {
        let pages = self.pages();
        format!(
            "{} changes of {} containers: none was lost, doubled or ended",
            pages.changes,
            pages.wishes.len()
        )
    }

    fn pages(&self) -> MutexGuard<'_, Pages> {
        self.pages.lock()
    }
}

pub(super) struct Client<'d> {
    rng: StdRng,
    names: Vec<(String, Wish)>,
    managers: Vec<PathBuf>,
    diary: &'d Diary,
}

impl<'d> Client<'d> {
    pub(super) fn new(number: usize, seed: u64, managers: Vec<PathBuf>, diary: &'d Diary) -> Self {
        let names = (0..NAMES).map(|name| (format!("c{number}-{name}"), Wish::Absent)).collect();
        Self { rng: StdRng::seed_from_u64(seed), names, managers, diary }
    }

    /// Changes random containers until the storm is over.
    pub(super) fn work(&mut self, is_over: &AtomicBool) {
        while !is_over.load(Ordering::Relaxed) {
            let number = self.rng.random_range(0..self.names.len());
            let (name, old) = self.names[number].clone();
            let choice = self.rng.random_range(0..10);
            let new = match (old, choice) {
                (Wish::Absent, 0) => Wish::Made,
                (Wish::Made | Wish::Stopped, 0..6) | (Wish::Absent, _) => Wish::Runs,
                (Wish::Runs, 0..3) => Wish::Stopped,
                // Leave most running containers alone.
                (Wish::Runs, 3..7) => continue,
                _ => Wish::Absent,
            };
            // Until the request succeeds, the container's state is unknown.
            self.diary.wish(&name, new);
            let is_there = old != Wish::Absent || self.create_container(&name, new);
            match new {
                Wish::Runs => self.start(&name, is_there),
                Wish::Stopped => self.stop(&name),
                Wish::Absent => self.remove(&name, is_there),
                Wish::Made => {}
            }
            self.names[number].1 = new;
            std::thread::sleep(Duration::from_millis(self.rng.random_range(PAUSE)));
        }
    }

    /// Starts a container. If it may not exist, it is created when the manager responds with 404.
    fn start(&mut self, name: &str, mut is_there: bool) {
        let path = format!("/containers/{name}/start");
        let begun = Instant::now();
        loop {
            match self.ask(name, "POST", &path, "") {
                Some((204 | 304, _)) => return,
                Some((_, told)) if told.contains(STUCK) => {
                    self.remove(name, true);
                    is_there = self.create_container(name, Wish::Runs);
                }
                Some((404, _)) if !is_there => is_there = self.create_container(name, Wish::Runs),
                _ => {}
            }
            assert!(begun.elapsed() < PATIENCE, "start {name}:\n{}", self.diary.history(name));
            std::thread::sleep(RETRY);
        }
    }

    fn stop(&mut self, name: &str) {
        let path = format!("/containers/{name}/stop");
        let begun = Instant::now();
        while !matches!(self.ask(name, "POST", &path, ""), Some((204 | 304, _))) {
            assert!(begun.elapsed() < PATIENCE, "stop {name}:\n{}", self.diary.history(name));
            std::thread::sleep(RETRY);
        }
    }

    /// Creates a container. Returns false if the existing one may be left from an attempt that was reported as failed,
    /// because managers remove those.
    fn create_container(&mut self, name: &str, wish: Wish) -> bool {
        let moves = "on-node-failure";
        let mut body = json!({"Image": IMAGE, "Cmd": ["sleep", "100000"], "StopTimeout": 1});
        if self.rng.random() {
            body["Env"] = json!([format!("reschedule:{moves}")])
        } else {
            let policies = json!([moves]).to_string();
            body["Labels"] = json!({"com.docker.swarm.reschedule-policies": policies});
        }
        let path = format!("/containers/create?name={name}");
        let begun = Instant::now();
        let mut may_be_ours = false;
        loop {
            match self.ask(name, "POST", &path, &body.to_string()) {
                Some((201, _)) => return true,
                Some((409, _)) if may_be_ours && wish == Wish::Runs => return false,
                Some((409, _)) if may_be_ours => self.remove(name, false),
                Some((409, _)) => {}
                _ => may_be_ours = true,
            }
            assert!(begun.elapsed() < PATIENCE, "create {name}:\n{}", self.diary.history(name));
            std::thread::sleep(RETRY);
        }
    }

    fn remove(&mut self, name: &str, is_there: bool) {
        let path = format!("/containers/{name}?force=1&v=1");
        let begun = Instant::now();
        let mut may_be_done = !is_there;
        loop {
            match self.ask(name, "DELETE", &path, "") {
                Some((204, _)) => return,
                Some((404, _)) if may_be_done => return,
                Some((404, _)) => {}
                _ => may_be_done = true,
            }
            assert!(begun.elapsed() < PATIENCE, "remove {name}:\n{}", self.diary.history(name));
            std::thread::sleep(RETRY);
        }
    }

    /// Sends a request to a random manager, and returns its response, if any.
    fn ask(&mut self, name: &str, method: &str, path: &str, body: &str) -> Option<(u16, String)> {
        let manager = self.rng.random_range(0..self.managers.len());
        let answer = ask(&self.managers[manager], method, path, body);
        let told = match &answer {
            None => "nothing".to_owned(),
            Some((status, body)) => format!("{status} {}", body.trim()),
        };
        self.diary.note(name, &format!("{method} {path} at Manager({manager}): {told}"));
        answer
    }
}

/// The status and body of a response; `None` if there is no response.
pub(super) fn ask(socket: &Path, method: &str, path: &str, body: &str) -> Option<(u16, String)> {
    let mut stream = UnixStream::connect(socket).ok()?;
    stream.set_read_timeout(Some(ANSWER_TIME)).ok()?;
    let length = body.len();
    let head = format!("{method} {path} HTTP/1.0\r\nHost: docker\r\nContent-Length: {length}");
    write!(stream, "{head}\r\nContent-Type: application/json\r\n\r\n{body}").ok()?;
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).ok()?;
    let answer = String::from_utf8_lossy_owned(answer);
    let (head, body) = answer.split_once("\r\n\r\n")?;
    Some((head.split(' ').nth(1)?.parse().ok()?, body.to_owned()))
}
