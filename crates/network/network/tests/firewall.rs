//! Tests `firewall::keep` with a real kernel. The end-to-end tests run it beside real firewalls.
//!
//! The test runs itself again inside `unshare --net`, so that it can't change the machine's own rules.

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use swarm_network::firewall::{self, Family, Guard, Inbound};
use swarm_network::nft;

const INSIDE: &str = "SWARM_NETWORK_TEST_INSIDE";
const OURS: &str = "add table inet ours; add chain inet ours c; add rule inet ours c accept";
const THEIRS: &str = "add table ip6 filter; add chain ip6 filter FORWARD { type filter hook forward priority 0; policy drop; }";
/// Longer than the watcher's poll.
const REST: Duration = Duration::from_secs(1);

#[test]
fn a_guard_in_a_namespace() {
    if std::env::var_os(INSIDE).is_some() {
        restores_until_it_is_dropped();
        a_restore_that_never_helps_backs_off();
    } else if swarm_testkit::require_root() {
        let this = std::env::current_exe().expect("this test");
        let status = Command::new("unshare").arg("--net").arg(this).env(INSIDE, "1").status();
        assert!(status.expect("unshare").success());
    }
}

/// Keeps the table `ours` with this script; returns the number of restores too.
fn keep(script: &'static str) -> (Guard, Arc<AtomicUsize>) {
    let calls = Arc::new(AtomicUsize::new(0));
    let counted = calls.clone();
    let restore = Box::new(move || {
        counted.fetch_add(1, Ordering::SeqCst);
        nft::apply(script).expect("restore");
    });
    (firewall::keep("veth0", Inbound::Translated, &[(Family::Inet, "ours")], restore), calls)
}

fn accept_rules() -> usize {
    nft::run(&["list", "ruleset"], "").expect("list").matches("ifname \"veth0\"").count()
}

fn restores_until_it_is_dropped() {
    nft::apply(OURS).expect("our table");
    let (guard, calls) = keep(OURS);
    nft::apply(&format!("flush ruleset; {THEIRS}")).expect("a reload");
    let start = Instant::now();
    while accept_rules() < 2 {
        assert!(start.elapsed() < REST * 20, "no accept rules");
    }
    nft::apply(OURS).expect("a change of our own");
    sleep(REST);
    assert_eq!((calls.load(Ordering::SeqCst), accept_rules()), (1, 2));

    drop(guard);
    nft::apply("delete table inet ours").expect("delete");
    sleep(REST);
    assert_eq!((calls.load(Ordering::SeqCst), accept_rules()), (1, 2));
    firewall::remove("veth0").expect("remove");
    assert_eq!(accept_rules(), 0);
}

fn a_restore_that_never_helps_backs_off() {
    // Each call causes a notification, and leaves the table without rules.
    let (_guard, calls) = keep("add table inet ours; delete table inet ours; add table inet ours");
    sleep(REST * 3);
    let calls = calls.load(Ordering::SeqCst);
    assert!((1..=7).contains(&calls), "{calls} calls");
}
