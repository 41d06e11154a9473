//! Services that scale by load: the labels `swarm.scale.*`.

use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

use swarm_testkit::{Daemon, Engine, wait_until};

use swarm_e2e::{IMAGE, PATIENCE, await_output, await_running, can_run, file_on, request, swarm};

/// `web` scales by requests, and `idle` has no load. Both run on the worker.
fn deploy(manager: &Daemon) {
    let stack = format!(
        r#"version: "3.8"
services:
  web:
    image: {IMAGE}
    command: busybox httpd -f -p 80
    ports: ["8080:80"]
    deploy:
      placement: {{constraints: [node.role == worker]}}
      labels: {{swarm.scale.max: "2", swarm.scale.requests: "1"}}
  idle:
    image: {IMAGE}
    command: busybox httpd -f -p 80
    ports: ["8081:80"]
    deploy:
      placement: {{constraints: [node.role == worker]}}
      labels: {{swarm.scale.min: "2", swarm.scale.max: "9", swarm.scale.requests: "1", swarm.scale.cpu: "50%", swarm.scale.memory: 1G}}
"#
    );
    let path = file_on(manager, "stack.yml", stack.as_bytes());
    let path = path.to_str().expect("a plain path");
    manager.docker(&["stack", "deploy", "--resolve-image=never", "-c", path, "app"]).ok();
}

fn service_json(manager: &Daemon, service: &str) -> serde_json::Value {
    request(manager, "GET", &format!("/services/{service}"), b"").1
}

fn replicas(manager: &Daemon, service: &str) -> Option<u64> {
    service_json(manager, service)["Spec"]["Mode"]["Replicated"]["Replicas"].as_u64()
}

#[test]
fn services_scale_out_by_requests_cpu_and_memory() {
    if !can_run() {
        return;
    }
    let cluster = swarm(2);
    let manager = &cluster[0];
    deploy(manager);
    let create = ["service", "create", "--detach", "--no-resolve-image", "--name"];
    let busy = ["cpu", "--limit-cpu", "0.1", IMAGE, "sh", "-c", "while :; do :; done"];
    manager.docker(&[&create[..], &busy].concat()).ok();
    let labels = ["--label", "swarm.scale.max=2", "--label", "swarm.scale.memory=1M"];
    let large = [IMAGE, "sh", "-c", "busybox dd if=/dev/zero bs=8M | sleep 1d"];
    manager.docker(&[&create[..], &["memory"], &labels, &large].concat()).ok();
    await_running(manager, "cpu", 1);
    await_running(manager, "app_web", 1);

    let first = manager.docker(&["service", "ps", "--quiet", "cpu"]).ok();
    let update = ["service", "update", "--detach", "cpu", "--label-add", "swarm.scale.max=2"];
    assert!(manager.docker(&update).refused().contains("a target is missing"));
    manager.docker(&[&update[..], &["--label-add", "swarm.scale.cpu=10%"]].concat()).ok();
    let previous = service_json(manager, "cpu")["PreviousSpec"].clone();

    let port = SocketAddr::from((Ipv4Addr::LOCALHOST, 8080));
    wait_until(PATIENCE * 2, "a scale-out by requests", || {
        manager.host().in_network(|| {
            (0..3).for_each(|_| drop(TcpStream::connect_timeout(&port, Duration::from_secs(1))));
        });
        (replicas(manager, "app_web") == Some(2)).then_some(())
    });
    for (service, metric) in [("app_web", "requests"), ("cpu", "CPU"), ("memory", "memory")] {
        let decision = format!("scaled from 1 to 2 replicas: {metric} at ");
        await_output(
            manager,
            &["service", "inspect", "--format", "{{.UpdateStatus.Message}}", service],
            |it| it.contains(&decision),
        );
        await_running(manager, service, 2);
    }
    assert_eq!(service_json(manager, "cpu")["PreviousSpec"], previous);
    let running = ["service", "ps", "--quiet", "--filter", "desired-state=running", "cpu"];
    assert!(manager.docker(&running).ok().contains(&first));
    assert_eq!(
        service_json(manager, "app_idle")["ScaleStatus"]["Message"],
        "scaled from 1 to 2 replicas: the minimum"
    );

    deploy(manager);
    assert_eq!([replicas(manager, "app_web"), replicas(manager, "app_idle")], [Some(2); 2]);
    assert_eq!(service_json(manager, "app_web")["Rollback"], serde_json::json!({}));
}
