//! `swarm demo`, on a host of the lab in place of the user's machine.

use swarm_e2e::can_run;
use swarm_testkit::{Lab, Output, swarm_binary};

#[test]
fn every_host_answers_and_nothing_is_left() {
    if !can_run() {
        return;
    }
    let lab = Lab::new();
    let host = lab.host("laptop");
    let directory = host.directory().join("tmp");
    let network = || {
        Output::of(
            host.command("sh").args(["-c", "ip -o link | cut -d: -f2; ip route; nft list ruleset"]),
        )
        .ok()
    };
    let before = network();
    let mut demo = host.command(swarm_binary());
    let output = Output::of(demo.args(["demo", "--once"])).ok();
    for number in 1..=3 {
        let command = format!("$ curl http://10.99.0.{number}:8080");
        let answer: Vec<_> = output.lines().skip_while(|line| *line != command).take(3).collect();
        let [_, web, backend] = answer[..] else { panic!("{output}") };
        assert!(web.starts_with("Hello 10.99.0.254, from web."), "{output}");
        assert!(
            backend.contains("http://backend says: ") && backend.contains("from backend."),
            "{output}"
        );
    }
    assert_eq!(network(), before);
    assert_eq!(std::fs::read_dir(&directory).expect("list the directory").count(), 0);
}
