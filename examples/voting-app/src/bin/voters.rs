//! The executable that simulates many voters; see `crowd`. It prints statistics, and fails if a vote was lost.

#![expect(clippy::print_stdout, reason = "printing is its purpose")]

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Parser;
use swarm_voting_app::crowd::{self, Plan, Target};
use swarm_voting_app::settings;
use tokio_postgres::Config;

/// Casts votes for cats and dogs, retries after failures, and checks that every acknowledged vote was counted
#[derive(Debug, Parser)]
#[command(name = "voters")]
struct Arguments {
    /// The URL of the voting page
    #[arg(default_value = "http://votingapp.local/")]
    url: String,
    /// An address (host:port) to use instead of the URL's own (repeatable)
    #[arg(long = "address", value_name = "ADDRESS")]
    addresses: Vec<String>,
    /// The number of votes to cast
    #[arg(long, default_value_t = 5000)]
    votes: u64,
    /// The number of voters who vote at the same time
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    at_once: u64,
    /// Every n-th vote changes an earlier one; 0 disables changes
    #[arg(long, default_value_t = 5)]
    change_every: u64,
    /// The time limit for each vote, and for the final count
    #[arg(long, default_value_t = 60, value_name = "SECONDS")]
    patience: u64,
    /// The Postgres database to check in the end, as postgres://postgres:password@host/postgres
    #[arg(long, value_name = "URL")]
    check: Option<Config>,
}

#[tokio::main]
async fn main() -> Result<()> {
    let arguments = Arguments::parse();
    settings::log();
    let patience = Duration::from_secs(arguments.patience);
    let plan = Plan {
        target: Target::new(&arguments.url, &arguments.addresses).await?,
        votes: arguments.votes,
        at_once: arguments.at_once,
        change_every: arguments.change_every,
        timeout: patience,
        released: None,
    };
    let outcome = crowd::run(&plan, &Arc::default()).await;
    println!("{}", outcome.report);
    if let Some(postgres) = &arguments.check {
        let verdict = crowd::check(&outcome, postgres, patience).await?;
        println!("{verdict}");
        ensure!(verdict.is_clean(), "votes were lost or counted wrongly");
    }
    ensure!(outcome.report.gave_up == 0, "{} voters gave up", outcome.report.gave_up);
    Ok(())
}
