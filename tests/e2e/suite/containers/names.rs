//! Objects whose names are also words of the API's routes.

use swarm_e2e::{IMAGE, can_run, load_image};
use swarm_testkit::{Daemon, Engine, Lab};

#[test]
fn an_object_may_be_named_like_a_route() {
    if !can_run() {
        return;
    }
    let lab = Lab::new();
    let daemon = Daemon::start(lab.host("node"), &[]);
    load_image(&daemon);
    for name in ["create", "prune", "json"] {
        for (kind, create) in [
            ("volume", format!("create {name}")),
            ("network", format!("create {name}")),
            ("container", format!("create --name {name} {IMAGE} true")),
            ("image", format!("tag {IMAGE} {name}")),
        ] {
            for line in [create, format!("inspect {name}"), format!("rm {name}")] {
                daemon.docker_line(&format!("{kind} {line}")).ok();
            }
            daemon.docker_line(&format!("{kind} inspect {name}")).refused();
        }
    }
}
