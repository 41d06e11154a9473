//! Four kinds of clients send requests to a single replica, while it is updated, rolled back and moved again and again.

#![expect(clippy::print_stdout, reason = "figures for runs with --nocapture")]

use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use swarm_e2e::can_run;
use swarm_testkit::{Browser, Engine as _, Host, Software, require_command};

use super::{ON_WORKER, await_text, curl, h2load, replace_all, shell, with_secret};

const REQUESTS: usize = 100_000;
const URL: &str = "https://www.shop.test/";

/// Each function sends requests that the proxy can't repeat, and returns their number.
type Client = fn(&Host, Ipv4Addr) -> usize;

/// Returns its number of requests, or else the first failure.
const PAGE_SCRIPT: &str = "(async () => {
    const socket = () => new Promise((resolve, reject) => {
        const it = new WebSocket('wss://www.shop.test/');
        it.onopen = () => it.send('hello');
        it.onmessage = message => { resolve(message.data); it.close(); };
        it.onclose = event => reject(`the websocket has ended with ${event.code}`);
    });
    const post = async () => (await fetch('/', {method: 'POST', body: 'hello'})).text();
    for (let round = 0; round < 10; round++) {
        for (const text of [await post(), await socket()]) {
            if (text != 'web' && text != 'new') return text;
        }
    }
    return 20;
})().catch(String)";

const WEBSOCKETS: &str = r#"
import socket, ssl, sys, websocket
tls = ssl.create_default_context(cafile="roots.pem")
for _ in range(20):
    stream = tls.wrap_socket(socket.create_connection((sys.argv[1], 443), 40), server_hostname="www.shop.test")
    client = websocket.create_connection("wss://www.shop.test/", socket=stream)
    client.send("hello")
    assert client.recv() in ("web", "new")
    client.close()
"#;

fn with_h2load(client: &Host, node: Ipv4Addr) -> usize {
    ["--h1 -c 8", "-c 2 -m 4"]
        .map(|flags| h2load(client, node, 1000, &format!("{flags} {URL}")))
        .iter()
        .sum()
}

fn with_curl(client: &Host, node: Ipv4Addr) -> usize {
    let answers = curl(client, node, &format!("--data hello '{URL}?[1-20]'")).ok();
    assert_eq!(answers.replace("new", "web"), "web".repeat(20));
    20
}

fn with_websockets(client: &Host, node: Ipv4Addr) -> usize {
    shell(client, &format!("/usr/bin/python3 -c '{WEBSOCKETS}' {node}")).ok();
    20
}

#[test]
#[ignore = "long: 100,000 requests"]
fn many_deployments_lose_no_request() {
    if !(can_run() && Software::require_tools() && require_command("chromium")) {
        return;
    }
    let (cluster, client) = with_secret();
    let manager = &cluster[0];
    let node = cluster[1].host().address();
    cluster.daemons().iter().for_each(|daemon| Software::GoServer.load_into(daemon));
    let labels = "--label swarm.http=www.shop.test --label swarm.http.port=8080";
    let image = Software::GoServer.image();
    let create = format!(
        "service create -d --no-resolve-image --name web -e TEXT=web {labels} {ON_WORKER} {image}"
    );
    manager.docker_line(&create).ok();
    await_text("web", || curl(&client, node, URL));
    let names = format!("--host-resolver-rules=MAP www.shop.test {node}, MAP * ~NOTFOUND");
    let mut browser = Browser::start_with(&client, &[&names, "--ignore-certificate-errors"]);
    browser.open(URL);
    browser.sees("body", "web");

    let mut sent = [0; 4];
    let mut rounds = 0;
    while sent.iter().sum::<usize>() < REQUESTS {
        let is_done = AtomicBool::new(false);
        let goes_on = || !is_done.load(Ordering::Relaxed);
        let [in_browser, others @ ..] = &mut sent;
        thread::scope(|scope| {
            let clients: [Client; 3] = [with_h2load, with_curl, with_websockets];
            for (send, count) in clients.into_iter().zip(others) {
                let client = &client;
                scope.spawn(move || {
                    while goes_on() {
                        *count += send(client, node);
                    }
                });
            }
            let work = scope.spawn(|| replace_all(manager, &client, node));
            let mut answer = serde_json::Value::from(20);
            while !work.is_finished() && answer == 20 {
                answer = browser.evaluate(PAGE_SCRIPT);
                *in_browser += 20;
            }
            is_done.store(true, Ordering::Relaxed);
            assert_eq!(answer, 20);
        });
        rounds += 1;
    }
    println!("{rounds} rounds; requests of Chromium, h2load, curl and websocket-client: {sent:?}");
}
