//! Updates and drains get the image before they stop a task, from a real registry whose downloads the test holds up.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use swarm_e2e::{
    IMAGE, await_output, await_spread, await_task_error, can_run, load_image, processes,
};
use swarm_network::netns;
use swarm_testkit::{Daemon, Engine, Host, Lab, require_command, start_registry, wait_until};

/// The proxy on the first host. The registry is on the next port.
const PROXY: &str = "10.77.0.1:5000";
const REGISTRY: &str = "127.0.0.1:5001";
/// While the proxy stalls, it passes this much of each answer: enough for manifests, but not for a layer.
const PASSED_BYTES: usize = 32 << 10;

/// A manager that gets no tasks at first, and a worker. Neither has an image; the registry has `app:1` and `app:2`.
struct Swarm {
    manager: Daemon,
    worker: Daemon,
    is_stalled: Arc<AtomicBool>,
    _lab: Lab,
}

#[test]
fn an_update_and_a_drain_keep_the_task_until_the_image_is_there() {
    let Some(swarm) = Swarm::start() else { return };
    let Swarm { manager, worker, .. } = &swarm;
    swarm.create("--replicas 1");
    swarm
        .update_to_a_missing_and_a_stalled_image("runs until node2 has the image of the next task");

    let before = processes(worker);
    swarm.drain_with_a_stalled_image();
    assert_eq!(processes(worker), before);
    swarm.stall(false);
    await_spread(manager, "app", &[("node1", 1)]);
    assert!(processes(worker).is_empty(), "the new task started beside the old one");
}

#[test]
#[ignore = "long: a variant of the short test"]
fn the_old_node_fetches_the_image_if_the_new_task_needs_its_port() {
    for order in ["stop-first", "start-first"] {
        let Some(swarm) = Swarm::start() else { return };
        let port = "--publish mode=host,published=8080,target=80";
        swarm.create(&format!("--mode global {port} --update-order {order}"));
        swarm.update_to_a_missing_and_a_stalled_image("next image: fetching ");
    }
}

#[test]
#[ignore = "long: waits for the time limit of a drain"]
fn a_stalled_image_holds_a_drain_for_two_minutes_at_most() {
    let Some(swarm) = Swarm::start() else { return };
    let Swarm { manager, worker, .. } = &swarm;
    swarm.create("--replicas 1");
    let before = processes(worker);
    swarm.drain_with_a_stalled_image();
    manager.docker_line("node update --availability active node2").ok();
    let errors = ["service", "ps", "--no-trunc", "--format", "{{.Error}}", "app"];
    await_output(manager, &errors, |errors| !errors.contains("runs until"));
    assert_eq!(processes(worker), before, "a cancelled drain must keep the task");

    let start = Instant::now();
    manager.docker_line("node update --availability drain node2").ok();
    let is_stopped = || processes(worker).is_empty().then_some(());
    wait_until(Duration::from_secs(150), "the drain to stop the task", is_stopped);
    assert!(start.elapsed() > Duration::from_secs(10), "the drain did not wait");
    swarm.stall(false);
    await_spread(manager, "app", &[("node1", 1)]);
}

impl Swarm {
    fn start() -> Option<Self> {
        if !(can_run() && require_command("docker-registry")) {
            return None;
        }
        let lab = Lab::new();
        let flags = ["--insecure-registry", PROXY];
        let manager = Daemon::start(lab.host("node1"), &flags);
        let worker = Daemon::start(lab.host("node2"), &flags);
        start_registry(manager.host(), 5001, None);
        let is_stalled = start_proxy(manager.host());
        push_images(&manager);
        manager.docker_line("swarm init --advertise-addr 10.77.0.1 --availability pause").ok();
        let token = manager.docker_line("swarm join-token --quiet worker").ok();
        worker.docker_line(&format!("swarm join --token {token} 10.77.0.1:2377")).ok();
        Some(Self { manager, worker, is_stalled, _lab: lab })
    }

    fn stall(&self, is_stalled: bool) {
        self.is_stalled.store(is_stalled, Ordering::Relaxed);
    }

    /// Runs the service `app` on the worker.
    fn create(&self, flags: &str) {
        let create = "service create --detach --no-resolve-image --name app --stop-signal KILL";
        self.manager.docker_line(&format!("{create} {flags} {PROXY}/app:1 sleep 1000")).ok();
        await_spread(&self.manager, "app", &[("node2", 1)]);
    }

    /// `note` is what the old task must say while the image stalls.
    fn update_to_a_missing_and_a_stalled_image(&self, note: &str) {
        let Self { manager, worker, .. } = self;
        let update = |tag: &str| {
            let update = "service update --detach --no-resolve-image --image";
            manager.docker_line(&format!("{update} {PROXY}/app:{tag} app")).ok();
        };
        let before = processes(worker);
        update("typo");
        let state = ["service", "inspect", "--format", "{{.UpdateStatus.State}}", "app"];
        await_output(manager, &state, |state| state == "paused");
        await_task_error(manager, "app", &format!("No such image: {PROXY}/app:typo"));
        assert_eq!(processes(worker), before);

        self.stall(true);
        update("2");
        await_task_error(manager, "app", note);
        assert_eq!(processes(worker), before);
        self.stall(false);
        let tasks = ["service", "ps", "--format", "{{.Image}} {{.CurrentState}}", "app"];
        let tasks = await_output(manager, &tasks, |tasks| tasks.contains("app:2 Running"));
        assert!(tasks.contains("app:1 Shutdown") && tasks.lines().count() == 3, "{tasks}");
    }

    /// Drains the worker, and waits until its task says that it waits for the manager.
    fn drain_with_a_stalled_image(&self) {
        let Self { manager, worker, .. } = self;
        // Otherwise the manager would get the image from the worker.
        let image = worker.docker_line("ps --format {{.Image}}").ok();
        worker.docker(&["rmi", "--force", &image]).ok();
        self.stall(true);
        manager.docker_line("node update --availability active node1").ok();
        manager.docker_line("node update --availability drain node2").ok();
        let note = "runs until node1 has the image of the next task, or until ";
        await_task_error(manager, "app", note);
    }
}

/// Pushes two images, the second with one more layer, and removes them from the engine.
fn push_images(engine: &Daemon) {
    load_image(engine);
    let fill = "dd if=/dev/urandom of=/data bs=1k count=256";
    engine.docker_line(&format!("run --name source --network none {IMAGE} {fill}")).ok();
    engine.docker_line(&format!("tag {IMAGE} {REGISTRY}/app:1")).ok();
    engine.docker_line(&format!("commit source {REGISTRY}/app:2")).ok();
    for tag in [1, 2] {
        engine.docker_line(&format!("push {REGISTRY}/app:{tag}")).ok();
    }
    engine.docker_line("rm source").ok();
    engine.docker_line(&format!("rmi {REGISTRY}/app:2 {REGISTRY}/app:1 {IMAGE}")).ok();
}

/// Passes connections on to the registry. Returns the switch that stalls long answers.
fn start_proxy(host: &Host) -> Arc<AtomicBool> {
    let is_stalled = Arc::new(AtomicBool::new(false));
    let listener = host.in_network(|| TcpListener::bind(PROXY)).expect("listen for the registry");
    let network = host.netns();
    let switch = is_stalled.clone();
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            if let Ok(Ok(registry)) = netns::run_in(&network, || TcpStream::connect(REGISTRY)) {
                relay(Arc::new(client), Arc::new(registry), switch.clone());
            }
        }
    });
    is_stalled
}

fn relay(client: Arc<TcpStream>, registry: Arc<TcpStream>, is_stalled: Arc<AtomicBool>) {
    let answered = Arc::new(AtomicUsize::new(0));
    let since_request = answered.clone();
    copy(client.clone(), registry.clone(), move |_| since_request.store(0, Ordering::Relaxed));
    copy(registry, client, move |bytes| {
        let is_long = answered.fetch_add(bytes, Ordering::Relaxed) >= PASSED_BYTES;
        while is_long && is_stalled.load(Ordering::Relaxed) {
            std::thread::sleep(Duration::from_millis(10));
        }
    });
}

/// Copies a stream in a thread, which calls `before_write` with the length of each piece.
fn copy(from: Arc<TcpStream>, to: Arc<TcpStream>, before_write: impl Fn(usize) + Send + 'static) {
    std::thread::spawn(move || {
        let mut buffer = [0; 16 << 10];
        while let Ok(length @ 1..) = (&*from).read(&mut buffer) {
            before_write(length);
            if (&*to).write_all(&buffer[..length]).is_err() {
                break;
            }
        }
        // The other end may be gone already.
        let _ = to.shutdown(Shutdown::Both);
    });
}
