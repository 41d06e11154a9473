//! The settings of the executables, from the command line or, as in containers, from environment variables.
//!
//! The names are those of "Try Swarm at scale": the Redis of front end `01` is `redis01`, a worker with the numbers 1
//! and 2 empties `redis01` and `redis02`, and Postgres is `pg`.

use std::io::IsTerminal;
use std::net::SocketAddr;

use clap::Args;
use tokio_postgres::Config;
use tracing_subscriber::EnvFilter;

/// The walk-through's password. It is sufficient if only the application can reach Postgres.
const PASSWORD: &str = "pg8675309";
/// The names in the walk-through have two digits.
const REDIS_NUMBER_MAX: u8 = 99;

/// The settings for Postgres.
#[derive(Debug, Clone, Args)]
pub struct Postgres {
    /// The URL of the database for the votes
    #[arg(
        long,
        env = "POSTGRES_URL",
        default_value = "postgres://postgres@pg/postgres",
        hide_env_values = true
    )]
    postgres: Config,
    /// The password, unless the URL contains one
    #[arg(long, env = "POSTGRES_PASSWORD", default_value = PASSWORD, hide_env_values = true)]
    postgres_password: String,
    /// A file with the password, such as a secret. It takes precedence over --postgres-password
    #[arg(long = "postgres-password-file", env = "POSTGRES_PASSWORD_FILE", value_name = "FILE", value_parser = read_password)]
    password_from_file: Option<String>,
}

/// The password of the Redis servers.
#[derive(Debug, Clone, Args)]
pub struct RedisPassword {
    /// A file with the password of Redis, such as a secret, unless the URL contains one
    #[arg(long = "redis-password-file", env = "REDIS_PASSWORD_FILE", value_name = "FILE", value_parser = read_password)]
    pub(crate) password: Option<String>,
}

/// The settings for the HTTP server.
#[derive(Debug, Clone, Args)]
pub struct Listen {
    /// The address to serve HTTP on
    #[arg(long, env = "LISTEN", default_value = "0.0.0.0:80")]
    pub listen: SocketAddr,
}

/// The settings of a front end.
#[derive(Debug, Clone, clap::Parser)]
#[command(name = "vote", about = "Takes votes for cats or dogs and queues them in its Redis.")]
pub struct FrontEnd {
    #[command(flatten)]
    pub(crate) listen: Listen,
    /// The front end's number, which its page shows. Its Redis is redis<NUMBER>
    #[arg(long, env = "WEB_VOTE_NUMBER", default_value = "01")]
    pub(crate) number: String,
    /// The URL of its Redis, if that is not redis<NUMBER>
    #[arg(long, env = "REDIS_URL", hide_env_values = true)]
    redis: Option<String>,
    #[command(flatten)]
    pub(crate) redis_password: RedisPassword,
}

/// The settings of a worker.
#[derive(Debug, Clone, clap::Parser)]
#[command(name = "worker", about = "Empties the queues of votes into Postgres.")]
pub struct Worker {
    /// The worker's number, which must be unique
    #[arg(long, env = "WORKER_NUMBER", default_value = "01")]
    number: String,
    /// The number of the first Redis
    #[arg(long, env = "FROM_REDIS_HOST", default_value = "1",
          value_parser = clap::value_parser!(u8).range(1..=i64::from(REDIS_NUMBER_MAX)))]
    from_redis_host: u8,
    /// The number of the last Redis
    #[arg(long, env = "TO_REDIS_HOST", default_value = "1",
          value_parser = clap::value_parser!(u8).range(1..=i64::from(REDIS_NUMBER_MAX)))]
    to_redis_host: u8,
    /// The URLs of the Redis servers, separated by commas, if they are not redis<NUMBER>
    #[arg(long, env = "REDIS_URLS", value_delimiter = ',', hide_env_values = true)]
    redis: Vec<String>,
    #[command(flatten)]
    redis_password: RedisPassword,
    #[command(flatten)]
    postgres: Postgres,
}

/// The settings of the results page.
#[derive(Debug, Clone, clap::Parser)]
#[command(name = "result", about = "Shows the results of the vote.")]
pub struct Results {
    #[command(flatten)]
    pub(crate) listen: Listen,
    #[command(flatten)]
    pub(crate) postgres: Postgres,
}

/// The range of Redis servers is empty.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "FROM_REDIS_HOST is {from} and TO_REDIS_HOST is {to}: the first must not be above the last"
)]
pub struct EmptyRange {
    from: u8,
    to: u8,
}

impl Postgres {
    /// Returns the connection settings, including the password.
    #[must_use]
    pub fn config(&self) -> Config {
        let mut config = self.postgres.clone();
        if config.get_password().is_none() {
            config.password(self.password_from_file.as_ref().unwrap_or(&self.postgres_password));
        }
        config
    }
}

impl FrontEnd {
    /// Returns the URL of the front end's Redis.
    #[must_use]
    pub fn redis(&self) -> String {
        self.redis.clone().unwrap_or_else(|| format!("redis://redis{}", self.number))
    }
}

impl Worker {
    /// Returns the settings for the worker itself.
    pub fn settings(&self) -> Result<crate::worker::Settings, EmptyRange> {
        let from = self.from_redis_host;
        let to = self.to_redis_host;
        let redis = match self.redis.is_empty() {
            false => self.redis.clone(),
            true if from <= to => {
                (from..=to).map(|number| format!("redis://redis{number:02}")).collect()
            }
            true => return Err(EmptyRange { from, to }),
        };
        let name = format!("worker{}", self.number);
        let redis_password = self.redis_password.password.clone();
        Ok(crate::worker::Settings {
            name,
            redis,
            redis_password,
            postgres: self.postgres.config(),
        })
    }
}

/// Reads a password without the line ends after it, as the start scripts of Redis and Postgres do.
fn read_password(path: &str) -> std::io::Result<String> {
    Ok(std::fs::read_to_string(path)?.trim_end_matches(['\r', '\n']).to_owned())
}

/// Writes the log to standard error, filtered by `RUST_LOG`.
pub fn log() {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("info"));
    let output = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
    // Only terminals understand colours; `docker logs` would show the escape codes.
    output.with_ansi(std::io::stderr().is_terminal()).init();
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[test]
    fn numbers_select_the_redis_servers() {
        let worker =
            |line: &str| Worker::try_parse_from(line.split(' ')).map(|worker| worker.settings());
        let redis = |line: &str| worker(line).expect("parses").expect("a valid range").redis;
        assert_eq!(redis("worker"), ["redis://redis01"]);
        let both = "worker --from-redis-host 9 --to-redis-host 11";
        assert_eq!(redis(both), ["redis://redis09", "redis://redis10", "redis://redis11"]);
        assert_eq!(redis("worker --redis redis://a,redis://b:1"), ["redis://a", "redis://b:1"]);
        let backwards = worker("worker --from-redis-host 2").expect("parses");
        assert_eq!(backwards.err(), Some(EmptyRange { from: 2, to: 1 }));
        assert!(worker("worker --to-redis-host 100").is_err());

        let front_end = |line: &str| FrontEnd::try_parse_from(line.split(' ')).expect("parses");
        assert_eq!(front_end("vote --number 02").redis(), "redis://redis02");
        assert_eq!(front_end("vote --redis redis://other:7").redis(), "redis://other:7");
    }

    #[test]
    fn the_default_password_can_be_replaced() {
        let config = |line: &str| {
            let results = Results::try_parse_from(line.split(' ')).expect("parses");
            results.postgres.config().get_password().map(<[u8]>::to_vec)
        };
        assert_eq!(config("result"), Some(PASSWORD.into()));
        assert_eq!(config("result --postgres-password x"), Some(b"x".to_vec()));
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, "z\r\n").expect("write");
        let line = format!("result --postgres-password-file {}", file.path().display());
        assert_eq!(config(&line), Some(b"z".to_vec()));
        assert!(Results::try_parse_from(["result", "--postgres-password-file", "/none"]).is_err());
        let url = "result --postgres postgres://u:y@h/d --postgres-password x";
        assert_eq!(config(url), Some(b"y".to_vec()));
        assert!(Results::try_parse_from(["result", "--postgres", "h h"]).is_err());
    }
}
