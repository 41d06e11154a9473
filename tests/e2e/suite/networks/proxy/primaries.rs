//! A route to a service with `swarm.primary.*`.

use super::*;

#[test]
fn a_route_leads_only_to_the_primary() {
    if !can_run() {
        return;
    }
    let cluster = swarm_e2e::swarm(1);
    let manager = &cluster[0];
    let client = cluster.lab().host("client");
    run(manager, "swarm proxy enable").ok();
    let flags = "--label swarm.http.tls=off --replicas 2 --env TEXT=web{{.Task.Slot}} \
        --label swarm.primary.http=8080/primary --label swarm.primary.interval=100ms";
    create(manager, "web", "shop.test", flags).ok();
    await_running(manager, "web", 2);
    await_running(manager, "swarm-proxy", 1);
    let get = format!(
        "curl -sS --noproxy '*' --max-time 1 --connect-to ::{}: 'http://shop.test/?[1-8]'",
        manager.host().address()
    );
    for task in ["web.1", "web.2"] {
        let text = task.replace('.', "");
        manager.docker(&["exec", task, "touch", "/var/www/primary"]).ok();
        wait_until(PATIENCE, &format!("only {task} to answer"), || {
            let output = shell(&client, &get);
            let answers = output.stdout.lines().filter(|line| *line == text);
            (answers.count() == 8).then_some(())
        });
        manager.docker(&["exec", task, "rm", "/var/www/primary"]).ok();
    }
    wait_until(PATIENCE, "no task to answer", || {
        (!shell(&client, &get.replace("[1-8]", "[1-2]")).stdout.contains("web")).then_some(())
    });
}
