//! Replaces one daemon after the other, and waits for the swarm's health in between.

use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, bail};
use futures::future::try_join_all;
use swarm_client::objects::NodeId;
use swarm_status::listed;

use super::health::{self, Baseline};
use super::server::Server;
use super::state::Swarm;
use super::{FORCE_ADVICE, bullets, plan, say};

/// Enough for a slow machine, and for a task that is replaced.
const RECOVERY_MAX: Duration = Duration::from_secs(90);
/// The node of an earlier command is back by now, but its old proxy may take 30 s to end.
const EARLIER_RECOVERY_MAX: Duration = Duration::from_secs(40);
const PAUSE: Duration = Duration::from_millis(500);

pub(super) fn is_pending(servers: &[Server], id: &NodeId) -> bool {
    servers.iter().any(|it| it.id == *id && it.is_pending())
}

/// Upgrades the pending servers. An error says how far it has come.
pub(super) async fn run(servers: &mut [Server], baseline: &Baseline) -> anyhow::Result<()> {
    let mut current = None;
    let outcome = tokio::select! {
        // Ctrl-C may end `ssh` too, whose failure is then not the cause.
        biased;
        Ok(()) = tokio::signal::ctrl_c() => Err(anyhow!("interrupted; an installation that has begun finishes by itself")),
        outcome = upgrade_each(servers, baseline, &mut current) => outcome,
    };
    let Err(error) = outcome else { return Ok(()) };
    if current.is_none() && servers.iter().all(Server::is_pending) {
        bail!(
            "{error:#}\nNo node was upgraded. \"swarm status\" shows the swarm's problems, and the same command tries again."
        );
    }
    let names = |is_pending| {
        let others = servers.iter().filter(|it| Some(&it.id) != current.as_ref());
        listed(others.filter(|it| it.is_pending() == is_pending).map(|it| it.name.as_str()))
    };
    let stopped_at = servers.iter().find(|it| Some(&it.id) == current.as_ref());
    let stopped_at = stopped_at.map(|it| format!("{}; its log: journalctl -u swarm", it.name));
    let state = [
        ("Upgraded:     ", names(false)),
        ("Stopped at:   ", stopped_at.unwrap_or_default()),
        ("Not upgraded: ", names(true)),
    ];
    let state = state.iter().filter(|(_, names)| !names.is_empty());
    let state: String = state.map(|(title, names)| format!("\n{title}{names}")).collect();
    bail!(
        "{error:#}{state}\nThe swarm can run with both versions. \"swarm status\" shows its problems, and the same \
         command resumes the upgrade.\nIf a daemon no longer starts, first install a package that works on that node, as \
         with \"apt install ./FILE\", and run \"systemctl start swarm\" there."
    )
}

async fn upgrade_each(
    servers: &mut [Server],
    baseline: &Baseline,
    current: &mut Option<NodeId>,
) -> anyhow::Result<()> {
    let managers = servers.iter().filter(|it| it.is_manager);
    try_join_all(managers.map(|it| it.save_baseline(baseline))).await?;
    let count = servers.iter().filter(|it| it.is_pending()).count();
    // The uploads and the user may have taken long.
    let mut swarm = await_health(servers, baseline, RECOVERY_MAX, |_, _| true).await?;
    for number in 1..=count {
        // The leader may have changed.
        let order = plan::order(&swarm, |id| is_pending(servers, id));
        let next = *order.first().context("a node has left the swarm")?;
        plan::check_quorum(&swarm, next)?;
        *current = Some(next.id.clone());
        say(&format!("Upgrading {} ({number} of {count})", next.name));
        let index = servers.iter().position(|it| it.id == next.id).expect("it is pending");
        // The first manager is asked for the swarm's health, so a new one must show that it works.
        servers.swap(0, index);
        swarm = upgrade_first(servers, baseline).await.context(next.name.clone())?;
        *current = None;
    }
    Ok(())
}

async fn upgrade_first(servers: &mut [Server], baseline: &Baseline) -> anyhow::Result<Swarm> {
    let known_warnings = servers[0].warnings().await;
    servers[0].replace_daemon().await?;
    let swarm = await_health(servers, baseline, RECOVERY_MAX, health::has_lasted).await?;
    let server = &servers[0];
    let version = &server.running.build.version;
    say(&format!("{} runs {version}, and the swarm is as healthy as before.", server.name));
    for warning in server.warnings().await.iter().filter(|it| !known_warnings.contains(it)) {
        say(&format!("  {warning}"));
    }
    Ok(swarm)
}

/// Finishes the wait of an earlier command, so that a second run does not carry its trouble to the next node.
pub(super) async fn await_earlier_health(
    servers: &[Server],
    baseline: &Baseline,
) -> anyhow::Result<Swarm> {
    let outcome = await_health(servers, baseline, EARLIER_RECOVERY_MAX, health::has_lasted).await;
    outcome.map_err(|error| anyhow!("{error:#}\n{FORCE_ADVICE}"))
}

/// Waits until the swarm has been without new trouble for long enough. Trouble after `patience` is an error.
async fn await_health(
    servers: &[Server],
    baseline: &Baseline,
    patience: Duration,
    is_enough: fn(Duration, &Swarm) -> bool,
) -> anyhow::Result<Swarm> {
    let manager = servers.iter().find(|it| it.is_manager).context("no manager was reached")?;
    let start = Instant::now();
    let mut calm_since = None;
    loop {
        let trouble = match manager.swarm().await {
            Ok(swarm) => {
                let trouble = baseline.new_trouble(&swarm);
                let calm = calm_since.get_or_insert_with(Instant::now).elapsed();
                if trouble.is_empty() && is_enough(calm, &swarm) {
                    return Ok(swarm);
                }
                trouble
            }
            Err(error) => vec![format!("manager {}: {error:#}", manager.name)],
        };
        if !trouble.is_empty() {
            calm_since = None;
            if start.elapsed() > patience {
                bail!("the swarm has trouble that it did not have before:{}", bullets(&trouble));
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}
