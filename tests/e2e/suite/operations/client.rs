//! A laptop reaches servers that have no `docker`, and outlives the first manager of its context.

use swarm_e2e::{IMAGE, PATIENCE, load_image};
use swarm_testkit::{Engine, Lab, swarm_binary, wait_until};

use crate::support::cli_plugins::compose_for_stacks;
use crate::support::servers::{Laptop, can_make_servers, package};

#[test]
fn a_deployment_goes_through_the_next_manager_with_one_login() {
    if !can_make_servers() {
        return;
    }
    let Some(compose) = compose_for_stacks() else { return };
    let lab = Lab::new();
    let laptop = Laptop::new(&lab);
    let [empty, manager] = ["a", "b"].map(|name| laptop.server(name));
    manager.install(&package(&lab, &swarm_binary()));
    manager.shell("! command -v docker").ok();
    manager.docker_line(&format!("swarm init --advertise-addr {}", manager.host().address())).ok();
    load_image(&manager);
    let plugin = lab.directory().join("docker-compose");
    std::fs::copy(compose, &plugin).expect("a copy");
    // Nothing listens on the port of the second manager.
    let context = r#"{"Name": "shop", "Metadata": {"swarm.managers": "ssh://root@b:1 ssh://root@b"},
        "Endpoints": {"docker": {"Host": "ssh://root@a"}}}"#;
    laptop
        .shell(&format!(
            "echo '{context}' >meta.json; tar -cf context meta.json
            docker context import shop context; docker context use shop
            mkdir -p shop .docker/cli-plugins; ln -s {} .docker/cli-plugins; cd shop
            echo 'services: {{ a: &it {{ build: ., command: sleep 1000 }}, b: *it, c: *it }}' >compose.yaml
            printf 'FROM {IMAGE}\\nCOPY compose.yaml /\\n' >Dockerfile",
            plugin.display()
        ))
        .ok();

    let said = laptop.shell("cd shop; swarm deploy 2>&1").ok();
    assert!(said.contains("the server has neither swarm nor docker"), "{said}");
    let line = "warning: ssh://root@a can't be reached, so this command uses ssh://root@b; for the docker command, see \"swarm env --help\"\n";
    assert_eq!(said.matches(line).count(), 1, "{said}");
    assert_eq!(swarm_e2e::services(&manager), ["shop_a", "shop_b", "shop_c"]);
    for server in [&empty, &manager] {
        assert_eq!(server.log_of("sshd").matches("Accepted publickey").count(), 1);
    }

    // An address means one daemon, and so does a context to `swarm restore`.
    assert!(laptop.swarm("ps -H ssh://root@b -p shop").ok().contains("shop"));
    laptop.swarm("backup file").ok();
    assert!(laptop.swarm("restore file").refused().contains("daemon at ssh://root@a"));
    manager.shell("systemctl stop swarm").ok();
    wait_until(PATIENCE, "the daemon's end", || (!manager.socket().exists()).then_some(()));
    assert!(laptop.swarm("status").refused().contains("no manager of the context can be reached"));
}
