//! The project of the drills, its S3 server, and the guide's commands for them.

use swarm_e2e::can_run;
use swarm_proto::copies::copy::Kind;
use swarm_testkit::{Daemon, Engine, Host, Lab, Restic, Software, require_command};

use crate::reference::documents::read;
use crate::support::cli_plugins::compose_for_stacks;
use crate::support::terminal::Terminal;

/// No drill may take more.
const COMMANDS_MAX: usize = 3;

const PROJECT: &str = r#"
services:
  db:
    image: IMAGE
    environment: {POSTGRES_PASSWORD_FILE: /run/secrets/db-password}
    secrets: [db-password]
    volumes: [data:/var/lib/postgresql/data]
    healthcheck: {test: pg_isready -h 127.0.0.1}
volumes: {data: {}}
secrets: {db-password: {file: db-password}}
"#;
const S3_VARIABLES: &str =
    "AWS_ACCESS_KEY_ID=key\nAWS_SECRET_ACCESS_KEY=secret\nAWS_EC2_METADATA_DISABLED=true\n";

pub(super) fn has_tools() -> bool {
    can_run()
        && Software::require_tools()
        && require_command("script")
        && compose_for_stacks().is_some()
        && Restic::require_tools()
}

/// What outlives all nodes: the S3 server, and the images that a registry would have.
pub(super) struct Site {
    s3: Host,
}

impl Site {
    pub(super) fn new(lab: &Lab) -> Self {
        let s3 = lab.host("s3");
        let serve = "mkdir -p data/bucket
            setsid rclone serve s3 --addr :9000 --auth-key key,secret data >log 2>&1 &
            curl -sS --noproxy '*' --retry 8 --retry-connrefused 127.0.0.1:9000";
        s3.strict_shell(&format!("cd {}; {serve}", s3.directory().display())).ok();
        Self { s3 }
    }

    pub(super) fn equip(&self, node: &Daemon) {
        Software::Postgres.load_into(node);
        Restic::load_into(node);
    }
}

/// The project's directory on a manager.
pub(super) struct Shop<'a> {
    site: &'a Site,
    manager: &'a Daemon,
    pub(super) terminal: Terminal<'a>,
    /// The ID of the backup that [`Shop::open`] has made.
    pub(super) backup: String,
}

impl<'a> Shop<'a> {
    pub(super) fn at(site: &'a Site, manager: &'a Daemon) -> Self {
        let terminal = Terminal::on(manager);
        terminal.install("docker-compose", &compose_for_stacks().expect("Compose"));
        for (name, text) in [
            ("compose.yaml", &*PROJECT.replace("IMAGE", Software::Postgres.image())),
            ("db-password", "secret"),
            ("password", "of the repository\n"),
            ("s3.env", S3_VARIABLES),
        ] {
            std::fs::write(terminal.directory.join(name), text).expect("write a file");
        }
        Self { site, manager, terminal, backup: String::new() }
    }

    /// Deploys the project, takes 1,000 orders, and backs them up as the guide says. The first node is the manager, which
    /// may be paused to keep the database off it.
    pub(super) fn open(site: &'a Site, nodes: &'a [Daemon]) -> Self {
        nodes.iter().for_each(|node| site.equip(node));
        let mut shop = Self::at(site, &nodes[0]);
        shop.terminal.run("swarm deploy; docker node update --availability active node1").ok();
        shop.sql("CREATE TABLE orders AS SELECT generate_series(1, 1000)");
        shop.follow("backups", &["Back up volumes", "Back up now"]);
        shop.backup = shop.terminal.copies("db", Kind::Backup).remove(0).id;
        shop
    }

    #[track_caller]
    pub(super) fn sql(&self, statements: &str) -> String {
        self.terminal.run(&format!("swarm exec db psql -U postgres -Atc \"{statements}\"")).ok()
    }

    /// Runs the commands under these headings of the page about restores, and returns the output of the last one.
    #[track_caller]
    pub(super) fn drill(&self, headings: &[&str]) -> String {
        self.follow("restore", headings)
    }

    #[track_caller]
    fn follow(&self, page: &str, headings: &[&str]) -> String {
        let page = format!("\n{}", read(format!("docs/guide/storage/{page}.md")));
        let commands = Vec::from_iter(headings.iter().flat_map(|it| commands(&page, it)));
        assert!((1..=COMMANDS_MAX).contains(&commands.len()), "{commands:?}");
        let mut said = String::new();
        for command in commands.into_iter().map(|it| self.completed(it)) {
            let asks = ["use", "recover", "rm"].contains(&command.split(' ').nth(2).unwrap_or(""));
            let output = if asks {
                self.terminal.answer(&command, "echo y")
            } else {
                self.terminal.run(&command)
            };
            said = output.ok();
        }
        said
    }

    /// Puts real values in the place of the guide's examples.
    fn completed(&self, command: &str) -> String {
        let server = format!("http://{}:9000", self.site.s3.address());
        let mut command = command
            .replace("https://s3.example.org", &server)
            .replace("--password-file", &format!("--image {} --password-file", Restic::IMAGE))
            .replace("192.168.99.100", &self.manager.host().address().to_string())
            .replace("4f2a9c1e", &self.backup);
        if command.contains("c07d51b3") {
            command =
                command.replace("c07d51b3", &self.terminal.copies("db", Kind::Replaced)[0].id);
        }
        command
    }
}

fn commands<'a>(page: &'a str, heading: &str) -> Vec<&'a str> {
    let (_, rest) = page.split_once(&format!("# {heading}\n")).expect("a heading of the page");
    let section = rest.lines().take_while(|line| !line.starts_with("## "));
    section.filter_map(|line| line.strip_prefix("$ ")).collect()
}
