//! Health checks: a task is running once it is healthy, and is replaced when it becomes unhealthy.

use swarm_testkit::{Daemon, Engine};

use swarm_e2e::{
    IMAGE, await_nodes, await_output, await_running, can_run, create_idle_service,
    create_script_service, processes, request, single, swarm,
};

/// Becomes healthy a moment after the start, and stays so as long as the file exists.
const SERVER: &str = "trap 'exit 3' TERM; sleep 0.5; touch /ok; while :; do sleep 0.1; done";
const CHECK: &str = "test -e /ok && echo fine";
const TASK: &str = "{{.CurrentState}}|{{.Error}}";

#[test]
fn a_task_runs_when_healthy_and_is_replaced_when_not() {
    if !can_run() {
        return;
    }
    let cluster = swarm(2);
    let manager = &cluster[0];
    let here = ["--constraint", "node.hostname==node1", "--restart-delay", "0s"];
    let flags = ["--health-cmd", CHECK, "--health-interval", "200ms", "--health-retries", "2"];
    let start = ["--health-start-period", "30s", "--health-start-interval", "100ms"];
    let create = ["service", "create", "--detach", "--name", "web"];
    let command = [IMAGE, "sh", "-c", SERVER];
    manager.docker(&[&create[..], &here, &flags, &start, &command].concat()).ok();
    let ps = ["service", "ps", "--no-trunc", "--format", TASK, "web"];
    await_output(manager, &ps, |tasks| tasks.starts_with("Starting "));
    await_output(manager, &ps, |tasks| tasks.starts_with("Running "));
    let id = container(manager, "web");
    let health = ["inspect", "--format", "{{json .State.Health}}", &id];
    let health: serde_json::Value =
        serde_json::from_str(&manager.docker(&health).ok()).expect("the health");
    assert_eq!((&health["Status"], &health["FailingStreak"]), (&"healthy".into(), &0.into()));
    let newest = health["Log"].as_array().and_then(|log| log.last()).expect("a result");
    assert_eq!((&newest["ExitCode"], &newest["Output"]), (&0.into(), &"fine\n".into()));
    let status = manager.docker(&["ps", "--format", "{{.Status}}", "--filter", "health=healthy"]);
    assert!(status.ok().ends_with("(healthy)"), "docker ps shows the health");

    remove_file(manager, &id);
    let reason = "\"task: non-zero exit (3): dockerexec: unhealthy container\"";
    await_output(manager, &ps, |tasks| {
        tasks.lines().any(|task| task.starts_with("Failed ") && task.ends_with(reason))
            && tasks.lines().any(|task| task.starts_with("Running "))
    });
}

#[test]
fn a_check_that_hangs_is_killed_and_fails_the_task() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let manager = &cluster[0];
    let flags = [
        "--restart-condition",
        "none",
        "--user",
        "nobody",
        "--health-cmd",
        "echo before; exec sleep 4242",
        "--health-timeout",
        "300ms",
        "--health-interval",
        "100ms",
        "--health-retries",
        "2",
    ];
    let create = ["service", "create", "--detach", "--name", "hangs"];
    manager.docker(&[&create[..], &flags, &[IMAGE, "sh", "-c", SERVER]].concat()).ok();
    let ps = ["service", "ps", "--no-trunc", "--format", TASK, "hangs"];
    await_output(manager, &ps, |task| {
        task.starts_with("Failed ") && task.contains("dockerexec: unhealthy container")
    });
    let id = manager.docker(&["ps", "--all", "--quiet", "--filter", "name=^hangs[.]"]).ok();
    let log = ["inspect", "--format", "{{(index .State.Health.Log 1).Output}}", &id];
    let output = manager.docker(&log).ok();
    assert_eq!(output.trim(), "Health check exceeded timeout (300ms): before");
}

#[test]
fn patient_tasks_outlive_a_failing_check() {
    if !can_run() {
        return;
    }
    let mut cluster = swarm(1);
    let manager = &cluster[0];
    let invalid = ["--label", "swarm.deploy.patient=yes"];
    let refusal = create_script_service(manager, "db", &invalid, "true").refused();
    assert!(refusal.contains("expected \"true\" or \"false\""), "{refusal}");
    let flags = [
        "--label=swarm.deploy.patient=true",
        "--restart-condition=none",
        "--health-cmd=echo importing; test -e /ok",
        "--health-interval=100ms",
        "--health-retries=1",
    ];
    let script = "trap 'exit 3' TERM; until test -e /done; do sleep 0.1; done";
    create_script_service(manager, "db", &flags, script).ok();
    let job = [&flags[..], &["--mode=replicated-job"]].concat();
    create_script_service(manager, "migrate", &job, script).ok();
    let db = ["service", "ps", "--no-trunc", "--format", TASK, "db"];
    let migrate = ["service", "ps", "--no-trunc", "--format", TASK, "migrate"];
    let is_waiting = |task: &str| task.starts_with("Starting ") && task.contains("not healthy yet");
    await_output(manager, &db, is_waiting);
    let task = manager.docker_line("service ps --quiet db").ok();
    let (_, task) = request(manager, "GET", &format!("/tasks/{task}"), b"");
    assert_eq!(task["Status"]["Reason"]["Output"], "importing", "{task}");
    let unhealthy = ["ps", "--quiet", "--filter", "health=unhealthy"];
    await_output(manager, &unhealthy, |ids| ids.lines().count() == 2);
    let before = processes(manager);

    cluster[0].kill();
    cluster[0].restart();
    let manager = &cluster[0];
    await_output(manager, &db, is_waiting);
    manager.docker(&["exec", &container(manager, "db"), "touch", "/ok"]).ok();
    await_output(manager, &db, |task| task.starts_with("Running ") && task.ends_with('|'));
    assert_eq!(processes(manager), before, "no program was started again");

    manager.docker(&["exec", "--detach", &container(manager, "migrate"), "touch", "/done"]).ok();
    await_output(manager, &migrate, |task| task.starts_with("Complete "));
    remove_file(manager, &container(manager, "db"));
    await_output(manager, &db, |task| task.contains("dockerexec: unhealthy container"));
}

/// A check runs like the container's own process: with the same user, privileges, filters, limits, cgroups and
/// namespaces.
#[test]
fn a_check_is_restricted_like_its_container() {
    if !can_run() {
        return;
    }
    let cluster = single();
    let engine = &cluster[0];
    let same = "for of in 1 $$; do
            grep -E '^(Uid|Gid|Groups|Cap|NoNewPrivs|Seccomp):' /proc/$of/status
            cat /proc/$of/cgroup /proc/$of/limits; tr '\\0' '\\n' < /proc/$of/environ | sort
            for ns in mnt pid net ipc uts cgroup; do readlink /proc/$of/ns/$ns; done; readlink /proc/$of/cwd
        done > /tmp/both
        half=$(($(wc -l < /tmp/both) / 2))
        head -n $half /tmp/both > /tmp/first; tail -n $half /tmp/both > /tmp/second
        diff /tmp/first /tmp/second";
    for (name, flags) in [
        ("usual", &["--env", "A=1"][..]),
        ("root", &["--cap-drop", "ALL", "--workdir", "/var", "--ulimit", "nofile=77:88"]),
        ("nobody", &["--user", "nobody", "--security-opt", "no-new-privileges"]),
        ("host", &["--network", "host", "--security-opt", "seccomp=unconfined"]),
    ] {
        let check = ["--health-cmd", same, "--health-interval", "200ms"];
        let run = ["run", "--detach", "--name", name];
        let sleep = [IMAGE, "sh", "-c", "while :; do sleep 0.1; done"];
        engine.docker(&[&run[..], flags, &check, &sleep].concat()).ok();
        let health = "{{.State.Health.Status}} {{range .State.Health.Log}}{{.Output}}{{end}}";
        let inspect = ["inspect", "--format", health, name];
        let found = await_output(engine, &inspect, |health| !health.starts_with("starting"));
        assert!(found.starts_with("healthy"), "{name}: {found}");
    }
}

/// `docker run` supports health checks too. A restart of the daemon keeps the known health, and checks continue.
#[test]
fn health_survives_a_restart_of_the_daemon() {
    if !can_run() {
        return;
    }
    let mut cluster = single();
    let engine = &cluster[0];
    let flags = ["--name", "checked", "--health-cmd", CHECK, "--health-interval", "200ms"];
    let run = ["run", "--detach"];
    engine.docker(&[&run[..], &flags, &[IMAGE, "sh", "-c", SERVER]].concat()).ok();
    let status = ["inspect", "--format", "{{.State.Health.Status}}", "checked"];
    await_output(engine, &status, |status| status.trim() == "healthy");
    cluster[0].kill();
    cluster[0].restart();
    let engine = &cluster[0];
    assert_eq!(engine.docker(&status).ok(), "healthy");
    remove_file(engine, "checked");
    await_output(engine, &status, |status| status.trim() == "unhealthy");
    let off = ["run", "--detach", "--name", "off", "--no-healthcheck", IMAGE, "true"];
    engine.docker(&off).ok();
    let health = ["inspect", "--format", "{{json .State.Health}}", "off"];
    assert_eq!(engine.docker(&health).ok(), "null");
}

/// Returns the container of a service's only running task on this node.
fn container(engine: &Daemon, service: &str) -> String {
    let label = format!("label=com.docker.swarm.service.name={service}");
    engine.docker(&["ps", "--quiet", "--no-trunc", "--filter", &label]).ok()
}

/// Removes the file that the check looks for, through the container's root in `/proc`.
fn remove_file(engine: &Daemon, container: &str) {
    let pid = engine.inspect(container, "{{.State.Pid}}");
    std::fs::remove_file(format!("/proc/{pid}/root/ok")).expect("remove the file");
}

/// A new daemon repeats the start of a task that is not healthy yet. The engine refuses to start a paused container.
#[test]
fn a_task_that_is_paused_before_it_is_healthy_keeps_its_container() {
    if !can_run() {
        return;
    }
    let mut cluster = swarm(1);
    let flags = ["--health-cmd=test -e /ready", "--health-interval=1s", "--health-start-period=1h"];
    create_idle_service(&cluster[0], "db", &flags);
    let container = await_output(&cluster[0], &["ps", "--quiet"], |id| !id.is_empty());
    let container = container.trim();
    cluster[0].docker(&["pause", container]).ok();
    assert_eq!(cluster[0].stop(), 0);
    cluster[0].restart();
    // Once another task runs, the daemon has attended to the first one.
    await_nodes(&cluster[0], &["node1: Ready Leader"]);
    create_idle_service(&cluster[0], "other", &[]);
    await_running(&cluster[0], "other", 1);

    cluster[0].docker(&["unpause", container]).ok();
    cluster[0].docker(&["exec", container, "touch", "/ready"]).ok();
    await_running(&cluster[0], "db", 1);
    assert_eq!(cluster[0].docker(&["service", "ps", "--quiet", "db"]).ok().lines().count(), 1);
}
