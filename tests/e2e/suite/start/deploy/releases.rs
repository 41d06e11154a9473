//! The leader carries out releases: one at a time, whatever happens to the client, and with a way back.

use std::fs;

use swarm_e2e::{PATIENCE, await_task_error, services};
use swarm_testkit::{Cluster, Engine, Lab, swarm_binary, wait_until};

use super::{Project, can_deploy};
use crate::operations::managers::leader;
use crate::operations::upgrade::release;

/// A migration that runs until the file `out/go` exists, and a service that waits for it.
const MIGRATED: &str = r#"
services:
  migrate:
    image: IMAGE
    volumes: [./out:/out]
    healthcheck: {test: "false", interval: 100ms, retries: 1}
    command: sh -c 'echo begin-$V >>/out/log; until [ -e /out/go ]; do sleep 0.1; done; echo end-$V >>/out/log'
  web:
    <<: *idle
    environment: {V: $V}
    depends_on: {migrate: {condition: service_completed_successfully}}"#;

impl Project<'_> {
    /// Starts a deployment of a version. Its output goes to `VERSION.said`, and ends with a line `exit STATUS`.
    fn start(&self, version: &str) {
        // Without job control, a shell lets its background commands ignore SIGINT.
        let script =
            format!("V={version} swarm deploy & echo $! >{version}.pid; wait $!; echo exit $?");
        self.run(&format!("bash -mc '{script}' >{version}.said 2>&1 </dev/null &")).ok();
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.directory.join(file)).unwrap_or_default()
    }

    fn await_text(&self, file: &str, text: &str) -> String {
        wait_until(2 * PATIENCE, &format!("{text:?} in {file}"), || {
            Some(self.read(file)).filter(|it| it.contains(text))
        })
    }

    /// The number and the outcome of each release, the newest first.
    fn outcomes(&self) -> String {
        self.run(
            "swarm releases -p shop | grep -oE '^[0-9]+|running|deployed|broken|failed|stopped' | xargs",
        )
        .ok()
    }

    fn assert_says(&self, script: &str, texts: &[&str]) {
        let said = self.run(script).ok();
        assert!(texts.iter().all(|text| said.contains(text)), "{said}");
    }
}

#[test]
fn a_second_release_waits_and_ctrl_c_lets_the_running_step_end() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let project = Project::on(&cluster[0]);
    project.describe(MIGRATED);
    project.start("1");
    project.await_text("1.said", "migrate: ");
    project.await_text("out/log", "begin-1");
    project.start("2");
    project.await_text("2.said", "Waiting for release 1 of shop, which root@");
    project.run("kill -INT $(cat 1.pid)").ok();
    project.await_text("1.said", "Stopping after");
    // Leaving at once must not lose the request to stop.
    project.run("kill -INT $(cat 1.pid)").ok();
    let first = project.await_text("1.said", "exit ");
    assert!(first.contains("The leader ends the steps") && first.contains("exit 130"), "{first}");

    project.write("out/go", "");
    let second = project.await_text("2.said", "exit ");
    assert!(second.contains("exit 0"), "{second}");
    assert_eq!(project.read("out/log"), "begin-1\nend-1\nbegin-2\nend-2\n");
    assert_eq!(project.exec("web", "echo $V"), "2");
    assert_eq!(project.outcomes(), "2 deployed 1 stopped");
    project.assert_says("swarm releases 1 -p shop", &["was not created"]);
}

#[test]
fn a_release_outlives_its_client_and_its_leader() {
    if !can_deploy() {
        return;
    }
    let mut cluster = Cluster::swarm_of(3, 0);
    let old_leader = leader(&cluster, 0);
    let other = (old_leader + 1) % 3;
    let project = Project::on(&cluster[other]);
    project.describe(MIGRATED);
    project.start("1");
    project.await_text("out/log", "begin-1");
    project.run("kill -KILL $(cat 1.pid)").ok();

    let directory = project.directory;
    cluster[old_leader].kill();
    let project = Project { daemon: &cluster[other], directory };
    project.write("out/go", "");
    wait_until(2 * PATIENCE, "the end of the release", || {
        project.run("swarm releases -p shop").stdout.contains("deployed").then_some(())
    });
    assert_eq!(project.read("out/log"), "begin-1\nend-1\n");
    assert_eq!(project.exec("web", "echo $V"), "1");
}

#[test]
fn a_slow_import_and_a_slow_job_outlast_the_timeout_and_the_next_release() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let project = Project::on(&cluster[0]);
    project.describe(
        r#"
services:
  db:
    <<: *idle
    volumes: [./out:/out]
    labels: {swarm.deploy.bind: ./out}
    environment: {V: $V}
    healthcheck: {test: ls /out/go, interval: 100ms, retries: 1}
    command: sh -c 'echo db-$V >>/out/db; exec sleep 1000'
  job:
    image: IMAGE
    volumes: [./out:/out]
    deploy: {mode: replicated-job}
    command: sh -c 'echo job-$V >>/out/job; until [ -e /out/go ]; do sleep 0.1; done; echo end >>/out/job'"#,
    );
    project.assert_fails("V=1 swarm deploy --timeout 1s", &["--timeout 1s has passed"]);
    project.await_text("out/db", "db-1");
    project.await_text("out/job", "job-1");
    await_task_error(&cluster[0], "shop_db", "not healthy yet");
    project.assert_fails(
        "V=1 swarm deploy --timeout 1s db",
        &["| ls: /out/go", "if the check is wrong"],
    );
    let tasks = project.tasks();
    project.assert_fails(
        "V=2 swarm deploy --timeout 1s db",
        &["shop_db has data and is still starting"],
    );
    project.assert_fails("V=2 swarm deploy --timeout 1s job", &["the job shop_job still runs"]);
    project.run("sed -i 's/retries: 1/retries: 2/' compose.yaml").ok();
    project.assert_fails("V=1 swarm deploy --timeout 1s db", &["is still starting"]);
    assert_eq!(project.tasks(), tasks);

    project.start("2");
    project.await_text("2.said", "db: waits");
    project.write("out/go", "");
    assert!(project.await_text("2.said", "exit ").contains("exit 0"));
    assert_eq!(project.read("out/db"), "db-1\ndb-2\n");
    assert_eq!(project.read("out/job"), "job-1\nend\njob-2\nend\n");
}

#[test]
fn a_rollback_returns_images_secrets_and_services_and_runs_no_job() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let project = Project::on(&cluster[0]);
    let describe = |version: &str, more: &str| {
        project.write("Dockerfile", &format!("FROM IMAGE\nENV V={version}"));
        project.write("token", version);
        project.describe(&format!(
            r#"
secrets: {{token: {{file: token}}}}
configs: {{text: {{content: text-{version}}}}}
services:
  migrate: {{build: ., volumes: [data:/data], command: "sh -c 'echo $$V >>/data/log; test $$V != bad'"}}
  web:
    build: .
    command: sleep 1000
    stop_signal: KILL
    volumes: [data:/data]
    secrets: [token]
    configs: [text]
    depends_on: {{migrate: {{condition: service_completed_successfully}}}}
  {more}
volumes: {{data: }}"#
        ));
    };
    let state =
        || project.exec("web", "echo $V $(cat /run/secrets/token) $(cat /text) $(cat /data/log)");
    describe("one", "");
    project.run("git init -q; git -c user.name=a -c user.email=a@example.org commit -q --allow-empty -m a").ok();
    project.run("swarm deploy").ok();
    project.assert_fails("swarm rollback", &["no earlier release"]);
    describe("two", "extra: *idle");
    project.assert_says(
        "swarm deploy --dry-run",
        &["would change", "web: image, secrets, configs", "extra: created"],
    );
    assert_eq!(project.outcomes(), "1 deployed");
    project.run("swarm deploy").ok();
    assert_eq!(state(), "two two text-two one two");

    // Nothing of a release that has failed reaches a service later.
    describe("bad", "extra: *idle");
    project.assert_fails("swarm deploy", &["failed at shop_migrate", "was not updated"]);
    project.run("docker service update --quiet --update-monitor 1ms --secret-add source=shop_token,target=again shop_web").ok();
    assert_eq!(project.exec("web", "echo $V $(cat /run/secrets/again)"), "two two");
    project.assert_fails("swarm rollback 3", &["never deployed"]);

    project.assert_says(
        "swarm rollback 1",
        &["undoes a change by hand of its secrets", "extra: removed"],
    );
    assert_eq!(state(), "one one text-one one two bad");
    assert!(!services(&cluster[0]).iter().any(|name| name == "shop_extra"));
    assert_eq!(
        project.run("docker config inspect --format '{{printf \"%s\" .Spec.Data}}' shop_text").ok(),
        "text-one"
    );
    assert_eq!(project.outcomes(), "4 deployed 3 failed 2 deployed 1 deployed");
    let commit = project.run("git rev-parse --short=12 HEAD").ok();
    project.assert_says("swarm releases", &["root@", &commit, "back to 1: "]);

    project.run("docker container prune --force; docker rmi --force shop_web; docker image prune --force").ok();
    wait_until(PATIENCE, "the leader to miss the build", || {
        let said = project.run("swarm rollback --dry-run 2").stderr;
        said.contains("has the build that shop_web ran in release 2").then_some(())
    });
}

#[test]
fn what_a_release_cannot_apply_refuses_it_and_prune_hands_over_to_a_renamed_service() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let project = Project::on(&cluster[0]);
    let describe = |key: &str, more: &str| {
        let web =
            "<<: *idle, command: httpd -f -h /data, ports: ['8080:80'], volumes: [data:/data]";
        project.describe(&format!(
            "volumes: {{data: }}\nnetworks: {{default: {{internal: '${{INTERNAL:-false}}'}}}}\nservices:\n  {key}: {{{web}}}\n  {more}"
        ));
    };
    describe("old", "tool: {<<: *idle, profiles: [tools]}");
    project.run("swarm deploy old tool").ok();
    project.exec("old", "touch /data/kept");
    let tasks = project.tasks();

    project.assert_fails(
        "INTERNAL=true swarm deploy",
        &["no service was changed", "can't change its setting \"internal\""],
    );
    project
        .run(
            "sed -i 's/{data: }/{data: {driver_opts: {type: tmpfs, device: tmpfs}}}/' compose.yaml",
        )
        .ok();
    project
        .assert_fails("swarm deploy", &["the volume shop_data keeps the driver and the options"]);
    project
        .run("swarm user add eve --role viewer; docker context import eve eve.dockercontext")
        .ok();
    project.assert_says("swarm deploy --print --context eve", &["shop_data"]);
    project.assert_fails("swarm rollback --context eve 1", &["is a viewer"]);
    project.assert_fails("swarm deploy missing", &["no service missing"]);
    describe("old", "other: {<<: *idle, image: 'localhost:1/absent'}");
    project.assert_fails(
        "swarm deploy --pull other",
        &["can't look for a newer image localhost:1/absent"],
    );
    describe("old", "other: {<<: *idle, deploy: {labels: {swarm.drain: sideways}}}");
    project.assert_fails("swarm deploy", &["no service was changed", "shop_other: "]);
    assert_eq!((project.tasks(), project.outcomes()), (tasks, "1 deployed".to_owned()));

    describe("new", "tool: {<<: *idle, profiles: [tools]}");
    project.assert_fails("swarm deploy", &["--prune"]);
    project.run("swarm deploy --prune").ok();
    assert_eq!(project.exec("new", "ls /data"), "kept");
    assert_eq!(
        project.run("docker service ls --format {{.Name}} | xargs").ok(),
        "shop_new shop_tool"
    );
}

#[test]
fn a_release_that_waits_for_a_wrong_port_shows_the_way_out() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let project = Project::on(&cluster[0]);
    project.describe(
        "
services:
  web: {<<: *idle, command: 'httpd -f -p $V', ports: ['8080:80'], volumes: [data:/data]}
volumes: {data: }",
    );
    project.run("V=80 swarm deploy").ok();
    project.start("81");
    project.await_text("81.said", "\"docker service scale shop_web=0\"");
    project.run("docker service scale --detach shop_web=0").ok();
    project.await_text("81.said", "exit ");
    project.run("V=80 swarm deploy && V=80 swarm down").ok();
    project
        .assert_fails("swarm rollback -p shop", &["\"swarm rollback 3\" brings back the last one"]);
}

#[test]
fn a_migration_runs_again_only_for_new_data() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let project = Project::on(&cluster[0]);
    project.describe(
        r#"
services:
  db: {<<: *idle, volumes: [data:/data], environment: {V: $V}, labels: {swarm.volumes.give-up: "${GIVE_UP:-none}"}}
  migrate: {image: IMAGE, command: "true", depends_on: [db], deploy: {mode: replicated-job}}
volumes: {data: }"#,
    );
    let runs = || project.run("docker service ps --quiet shop_migrate | wc -l").ok();
    project.run("V=1 swarm deploy; V=2 swarm deploy").ok();
    assert_eq!(runs(), "1");
    let is_announced =
        || project.run("V=2 swarm deploy --dry-run 2>&1").ok().contains("would run again");
    assert!(!is_announced());
    project.run("docker service rm shop_db").ok();
    wait_until(PATIENCE, "the volume's removal", || {
        project.run("docker volume rm shop_data").success().then_some(())
    });
    assert!(is_announced());
    project.run("V=2 swarm deploy").ok();
    assert_eq!(runs(), "2");

    project.run("docker service scale --detach shop_db=0").ok();
    wait_until(PATIENCE, "the volume's removal", || {
        let remove = "docker container prune --force; docker volume rm shop_data";
        project.run(remove).success().then_some(())
    });
    project.run("docker service scale --detach shop_db=1").ok();
    await_task_error(&cluster[0], "shop_db", "give-up=");
    let error = project.run("docker service ps --no-trunc shop_db").ok();
    let id: String = error
        .split("give-up=")
        .skip(1)
        .take(1)
        .flat_map(|it| it.chars().take_while(char::is_ascii_alphanumeric))
        .collect();
    project.run(&format!("V=2 GIVE_UP={id} swarm deploy")).ok();
    assert_eq!(project.run("swarm releases 4 | grep -c 'shop_migrate .*has completed$'").ok(), "1");
}

#[test]
fn a_one_off_may_exit_even_if_its_last_version_still_runs() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let project = Project::on(&cluster[0]);
    project.describe(
        "services: {seed: {<<: *idle, volumes: [./out:/out], labels: [swarm.deploy.bind=out], command: \"sh -c 'echo $V >>/out/log; sleep $V'\"}}",
    );
    project.run("V=0 swarm deploy; V=1000 swarm deploy").ok();
    // A release waits for the run that follows an exit, but not for one that a user has restarted.
    project.assert_fails("V=0 swarm deploy --timeout 2s", &["has exited by itself before"]);
    project.run("docker service update --quiet --force shop_seed; V=0 swarm deploy").ok();
    project.assert_says("V=0 swarm deploy", &["changes no service"]);
    assert_eq!(project.read("out/log"), "0\n1000\n1000\n0\n");
}

#[test]
fn a_deployer_has_the_releases_of_their_own_stacks_and_no_more() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let project = Project::on(&cluster[0]);
    let add =
        "swarm user add ci --role deployer --stack shop; docker context import ci ci.dockercontext";
    project.run(&format!("docker tag {} shop_base; {add}", swarm_e2e::IMAGE)).ok();
    let describe = |app: &str| {
        project.describe(&format!(
            "secrets: {{token: {{environment: TOKEN}}}}\nservices:\n  app: {{<<: *idle, image: shop_base, secrets: [token], {app}}}"
        ));
    };
    // The admin's version has a bind mount, which the deployer can neither use nor bring back.
    describe("volumes: [/etc:/host:ro]");
    project.run("TOKEN=a swarm deploy; TOKEN=a swarm deploy --context ci").ok();
    project.assert_fails("TOKEN=b swarm deploy --context ci", &["access denied"]);
    describe("volumes: [/etc:/host:ro], environment: {V: 1}");
    project.assert_fails("TOKEN=a swarm deploy --context ci", &["access denied"]);
    describe("environment: {V: 1}");
    project.run("TOKEN=a swarm deploy --context ci").ok();
    project.assert_fails("swarm rollback --context ci 1", &["access denied"]);
    project.run("TOKEN=b swarm deploy --context ci; swarm rollback --context ci").ok();
    assert_eq!(project.exec("app", "cat /run/secrets/token; ls /host 2>/dev/null || true"), "a");
    project.assert_says("swarm releases --context ci | grep '^5 '", &[" ci ", "back to 3"]);
    project.assert_says("swarm audit", &["shop_app.secrets"]);

    describe(&format!("image: {}", swarm_e2e::IMAGE));
    project.run("sed -i 's/image: shop_base, //' compose.yaml").ok();
    project.assert_fails(
        "TOKEN=a swarm deploy --context ci",
        &["access denied", "neither of the user's stacks"],
    );
    // The image of an admin's earlier release is not the deployer's either.
    project.run("TOKEN=a swarm deploy").ok();
    describe("");
    project.run("TOKEN=a swarm deploy --context ci").ok();
    project.assert_fails("swarm rollback --context ci", &["access denied", swarm_e2e::IMAGE]);
    for command in ["releases", "rollback"] {
        project.assert_fails(&format!("swarm {command} --context ci -p other"), &["access denied"]);
    }
    let tag = "docker --context ci tag";
    project.run(&format!("{tag} shop_base shop_base:2")).ok();
    project.assert_fails(&format!("{tag} shop_base other_app"), &["access denied"]);
    project.run("echo 'FROM shop_base\nENV OTHER=1' | docker build --quiet --tag other_app -").ok();
    project.assert_fails(&format!("{tag} other_app shop_stolen"), &["access denied"]);
}

#[test]
fn a_deployers_release_needs_the_success_of_an_admins_job() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let project = Project::on(&cluster[0]);
    let add =
        "swarm user add ci --role deployer --stack shop; docker context import ci ci.dockercontext";
    project.run(&format!("docker tag {} shop_base; {add}", swarm_e2e::IMAGE)).ok();
    project.describe(
        "
services:
  job: {image: shop_base, cap_add: [SYS_ADMIN], command: test $V = 1}
  app: {<<: *idle, image: shop_base, environment: {V: $V}, depends_on: {job: {condition: service_completed_successfully}}}",
    );
    project.run("V=1 swarm deploy; V=1 swarm deploy --context ci").ok();
    project.assert_fails("V=2 swarm deploy", &["failed at shop_job"]);
    let tasks = project.tasks();
    project.assert_fails("V=2 swarm deploy --context ci", &["failed at shop_job"]);
    assert_eq!(project.tasks(), tasks);
}

#[test]
#[ignore = "long: needs a release in RELEASED_BIN"]
fn a_release_of_a_stack_that_the_last_version_deployed_replaces_nothing() {
    let Some(released) = release() else { return };
    if !can_deploy() {
        return;
    }
    let mut cluster = Cluster::start_in(Lab::new(), &released, 1, &[]);
    let project = Project::on(&cluster[0]);
    project.write("Dockerfile", "FROM IMAGE\nRUN echo open >/index.html");
    project.write("token", "secret");
    project.describe(
        r#"
services:
  db: {<<: *idle, restart: always, volumes: [data:/data], healthcheck: {test: "true", interval: 1s}}
  migrate: {build: ., command: "true", secrets: [token], depends_on: [db]}
  seed: {image: IMAGE, command: "true", depends_on: [db]}
  web:
    build: .
    command: httpd -f -h /
    stop_signal: KILL
    ports: ["8080:80"]
    environment: {EMPTY: ""}
    secrets: [token]
    volumes: [./Dockerfile:/Dockerfile:ro]
    depends_on: {migrate: {condition: service_completed_successfully}}
secrets: {token: {file: token}}
volumes: {data: }"#,
    );
    let address = cluster[0].host().address();
    let deploy_as_before = format!("{} deploy", released.display());
    project.run(&format!("docker swarm init --advertise-addr {address}; {deploy_as_before}")).ok();
    project.run("docker service update --quiet --force shop_db").ok();
    project.exec("db", "touch /data/kept");
    let tasks = project.tasks();

    let directory = project.directory;
    cluster[0].stop();
    cluster[0].restart_from(swarm_binary());
    let project = Project { daemon: &cluster[0], directory };
    wait_until(PATIENCE, "the manager", || project.run("docker node ls").success().then_some(()));
    project.run("swarm deploy").ok();
    assert_eq!(project.tasks(), tasks);
    assert_eq!(project.exec("db", "ls /data"), "kept");
    project.run(&deploy_as_before).ok();
    assert_eq!(project.tasks(), tasks, "the earlier client still deploys");
}

/// A site whose front page has the status that its back end names. That is `$V`.
const SITE: &str = r#"
services:
  api:
    image: IMAGE
    command: sh -c 'echo $V >/tmp/index.html; exec httpd -f -h /tmp'
    stop_signal: KILL
  web:
    image: IMAGE
    command:
      - sh
      - -c
      - |
        mkdir /tmp/cgi-bin; cd /tmp; touch health
        echo '#!/bin/sh
        status=$$(wget -qO- api); echo "HTTP/1.0 $$status Status"; echo; echo $$status' >cgi-bin/index.cgi
        chmod +x cgi-bin/index.cgi; exec httpd -f
    stop_signal: KILL
    labels: {swarm.http: shop.test, swarm.http.tls: "off"}"#;

/// Adds a site to the stack, which answers every request with an error.
const FAILING_ADDITION: &str = r##"
image=$(docker service inspect --format '{{.Spec.TaskTemplate.ContainerSpec.Image}}' shop_web)
docker service create --quiet --name shop_extra --label com.docker.stack.namespace=shop --stop-signal KILL \
  --label swarm.http=extra.test --label swarm.http.tls=off "$image" sh -c '
    mkdir /tmp/cgi-bin; cd /tmp
    printf "#!/bin/sh\necho HTTP/1.0 500 Status; echo" >cgi-bin/index.cgi
    chmod +x cgi-bin/index.cgi; exec httpd -f'"##;

#[test]
fn a_back_end_answers_for_its_site_but_not_for_an_outage_that_was_made_by_hand() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let project = Project::on(&cluster[0]);
    project.describe(SITE);
    let address = cluster[0].host().address();
    let visit =
        format!("curl -s --noproxy '*' --max-time 5 -H 'Host: shop.test' http://{address}/");
    project.run("swarm proxy enable; V=200 swarm deploy").ok();

    let command = "sh -c 'echo 500 >/tmp/index.html; exec httpd -f -h /tmp'";
    project.run(&format!("docker service update --quiet --args \"{command}\" shop_api")).ok();
    wait_until(2 * PATIENCE, "the outage", || {
        let status = project.run(&format!("{visit} || true; swarm status || true")).ok();
        status.contains("shop.test").then_some(())
    });
    project.run("docker service rollback --quiet shop_api").ok();
    // The leader offers a verdict again every 10 s.
    project.run("sleep 12").ok();
    assert_eq!(project.outcomes(), "1 deployed");

    wait_until(2 * PATIENCE, "the recovery", || {
        let status = project.run(&format!("{visit} || true; swarm status || true")).ok();
        (!status.contains("shop.test")).then_some(())
    });
    // The gate holds the release until the visitor's errors are known.
    let gate = "{<<: *idle, healthcheck: {test: test -e /go, interval: 200ms, start_period: 10m}}";
    project.describe(&format!("{SITE}\n  gate: {gate}"));
    let visitor = format!(
        "for _ in $(seq 600); do
            [ -e stop ] && break; {visit}; sleep 0.2
            case $(swarm status) in *shop.test*) docker exec shop_gate.1 touch /go; esac
        done"
    );
    let deploy = "trap 'touch stop' EXIT; V=500 swarm deploy api gate";
    project.assert_fails(
        &format!("(set +e; {visitor}) >/dev/null 2>&1 & {deploy}"),
        &["release 2 is in place, but", "shop.test"],
    );
}

#[test]
fn a_rollback_passes_over_a_release_whose_site_fails() {
    if !can_deploy() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let project = Project::on(&cluster[0]);
    project.describe(SITE);
    let address = cluster[0].host().address();
    let visit =
        format!("curl -s --noproxy '*' --max-time 5 -H 'Host: shop.test' http://{address}/");
    let visit_until = |outcomes: &str| {
        wait_until(2 * PATIENCE, outcomes, || {
            project.run(&format!("for _ in 1 2 3; do {visit} || true; done")).ok();
            (project.outcomes() == outcomes).then_some(())
        });
    };

    // A monitor gets good answers, and the visitors come only later.
    project.run("swarm proxy enable; V=200 swarm deploy; V=500 swarm deploy").ok();
    let latest = format!(
        "curl -s --unix-socket {} http://localhost/swarm/releases/shop/2",
        cluster[0].socket().display()
    );
    wait_until(PATIENCE, "the monitor's answers", || {
        let record = project.run(&format!("{visit}health; {latest}")).ok();
        record.contains(r#""WorkingSites":["shop.test"]"#).then_some(())
    });
    visit_until("2 broken 1 deployed");
    project.assert_says("swarm releases -p shop 2", &["Most requests to shop.test have failed."]);

    // Without visitors, nothing shows whether a release cures the site.
    project.assert_says("V=503 swarm deploy", &["Requests to shop.test have failed before"]);
    assert_eq!(project.outcomes(), "3 broken 2 broken 1 deployed");
    project.assert_says("swarm rollback -p shop --dry-run 2 2>&1", &["release 2 is broken"]);
    let texts = ["release 2 is passed over", "which returns to release 1"];
    project.assert_says("swarm rollback -p shop 2>&1", &texts);
    assert_eq!(project.run(&visit).ok(), "200");
    visit_until("4 deployed 3 broken 2 broken 1 deployed");

    // A site that has only waited for something else clears its release.
    project.run("V=502 swarm deploy").ok();
    visit_until("5 broken 4 deployed 3 broken 2 broken 1 deployed");
    project.exec("api", "echo 200 >/tmp/index.html");
    let cleared = "5 deployed 4 deployed 3 broken 2 broken 1 deployed";
    visit_until(cleared);

    // A service that somebody has added by hand is no part of the release.
    project.run(FAILING_ADDITION).ok();
    let visit = visit.replace("shop.test", "extra.test");
    let visits = format!("for _ in $(seq 10); do {visit} || true; done");
    wait_until(2 * PATIENCE, "the failure of the other site", || {
        let status = project.run(&format!("{visits}; swarm status || true")).ok();
        status.contains("extra.test").then_some(())
    });
    assert_eq!(project.outcomes(), cleared);
}
