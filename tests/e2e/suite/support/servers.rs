//! Fresh servers, and a laptop from which a user reaches them with `ssh`.
//!
//! Each of these hosts has its own `/usr`, `/etc`, `/var`, `/run`, `/tmp`, `/root` and `/home`, so packages are really
//! installed, and nothing changes on this machine. Only the lab's directory is shared. A script stands in for systemd.
//! The scripts are in `data/servers`.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use swarm_e2e::{PATIENCE, can_run};
use swarm_testkit::{
    Engine, Host, Lab, Output, print_log, require, require_command, swarm_binary, wait_until, words,
};

const PRIVATE_ROOT: &str = include_str!("../../data/servers/private-root");
const MAKE_SERVER: &str = include_str!("../../data/servers/make-server");
const MAKE_PACKAGE: &str = include_str!("../../data/servers/make-package");
const SYSTEMCTL: &str = include_str!("../../data/servers/systemctl");
const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin";
/// The laptop's user.
const USER: &str = "dev";
const HOME: &str = "/home/dev";

/// The user whom every server has beside root, with [`Sudo::Free`].
pub(crate) const ADMIN: &str = "admin";

/// Whether servers can be made here.
pub(crate) fn can_make_servers() -> bool {
    let commands = ["ssh", "sudo", "apt-get", "dpkg-deb", "strip", "setpriv"];
    let programs = ["/usr/sbin/sshd", "/usr/bin/python3"];
    can_run()
        && commands.into_iter().all(require_command)
        && programs.iter().all(|it| require(Path::new(it).exists(), &format!("needs {it}")))
}

/// Makes a Debian package of an executable in a new directory of the lab, with `SHA256SUMS` beside it.
pub(crate) fn package(lab: &Lab, executable: &Path) -> PathBuf {
    make_package(lab, executable, "copy")
}

/// Like [`package`], with a link to the executable under test. It spares each server hundreds of megabytes.
pub(crate) fn small_package(lab: &Lab) -> PathBuf {
    make_package(lab, &swarm_binary(), "link")
}

/// Makes another build of the executable under test, which has the same version.
pub(crate) fn other_build(lab: &Lab) -> PathBuf {
    let path = lab.directory().join("other-build");
    let mut script = Command::new("sh");
    script.args(["-ec", r#"strip -o "$1" "$0"; echo other >>"$1""#]).arg(swarm_binary()).arg(&path);
    Output::of(&mut script).ok();
    path
}

fn make_package(lab: &Lab, executable: &Path, way: &str) -> PathBuf {
    let mut directories = (1..).map(|number| lab.directory().join(format!("package{number}")));
    let directory = directories.find(|it| !it.exists()).expect("a free name");
    let mut script = Command::new("sh");
    script
        .args(["-c", MAKE_PACKAGE, "make-package", REPOSITORY])
        .arg(executable)
        .arg(directory)
        .arg(way);
    Output::of(&mut script).ok().into()
}

/// What `sudo` does for a user.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Sudo<'a> {
    /// It asks nothing.
    Free,
    /// It asks for this password.
    Password(&'a str),
    /// It refuses.
    Denied,
}

/// A machine with `docker`, `ssh` and the executable under test, whose user is not root.
pub(crate) struct Laptop {
    lab: Lab,
    host: Host,
    public_key: String,
}

impl Laptop {
    pub(crate) fn new(lab: &Lab) -> Self {
        let host = lab.host("laptop");
        // Later, the executable's directory may be hidden.
        let executable = host.directory().join("swarm");
        let mount = r#"touch "$1"; mount --bind -o ro "$0" "$1""#;
        Output::of(host.command("sh").args(["-ec", mount]).arg(swarm_binary()).arg(&executable))
            .ok();
        make_private(&host);
        let script = format!(
            "ln -s {} /usr/local/bin/swarm; useradd --no-log-init --create-home {USER}",
            executable.display()
        );
        Output::of(as_root(&host).args(["-ec", &script])).ok();
        let mut laptop = Self { lab: lab.clone(), host, public_key: String::new() };
        let make_key = "mkdir -m 700 .ssh; ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519";
        laptop.public_key = laptop.shell(&format!("{make_key}; cat .ssh/id_ed25519.pub")).ok();
        laptop
    }

    /// Starts a server. The laptop knows its name and its host key, and can log in as any of its users.
    pub(crate) fn server(&self, name: &str) -> Server {
        let server = Server::start(self.lab.host(name), &self.public_key);
        let address = server.host.address();
        let key = server.shell("cat /etc/ssh/ssh_host_ed25519_key.pub").ok();
        self.root_shell(&format!("echo {address} {name} >>/etc/hosts")).ok();
        self.shell(&format!("echo {name},{address} {key} >>.ssh/known_hosts")).ok();
        server
    }

    /// A command of the user, in the home directory, without a terminal or input.
    pub(crate) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = self.host.command("setpriv");
        command.args(["--reuid", USER, "--regid", USER, "--init-groups", "env", "--chdir", HOME]);
        command.env_clear().envs([("PATH", PATH), ("HOME", HOME), ("USER", USER)]);
        command.arg(program).stdin(Stdio::null());
        command
    }

    /// Runs `swarm` as the user, with the [`words`] of a line.
    pub(crate) fn swarm(&self, line: &str) -> Output {
        Output::of(self.command("swarm").args(words(line)))
    }

    /// Runs a script as the user. It ends at the first command that fails.
    pub(crate) fn shell(&self, script: &str) -> Output {
        Output::of(self.command("sh").args(["-ec", script]))
    }

    /// Like [`Laptop::shell`], as root.
    pub(crate) fn root_shell(&self, script: &str) -> Output {
        Output::of(as_root(&self.host).args(["-ec", script]))
    }

    pub(crate) fn host(&self) -> &Host {
        &self.host
    }

    /// The user's home directory, as this machine sees it.
    pub(crate) fn home(&self) -> PathBuf {
        self.host.directory().join(format!("root{HOME}"))
    }
}

/// A machine with sshd and without Docker. Once it runs the daemon, this machine's `docker` reaches it as an [`Engine`].
pub(crate) struct Server {
    host: Host,
}

impl Engine for Server {
    fn host(&self) -> &Host {
        &self.host
    }
}

impl Server {
    fn start(host: Host, public_key: &str) -> Self {
        make_private(&host);
        Output::of(as_root(&host).args(["-c", MAKE_SERVER, "make-server", public_key])).ok();
        let install = r#"printf %s "$0" >/usr/bin/systemctl; chmod 755 /usr/bin/systemctl
            printf %s "$1" >/etc/test-cgroup"#;
        Output::of(as_root(&host).args(["-ec", install, SYSTEMCTL]).arg(host.cgroup().path())).ok();
        let server = Self { host };
        symlink("root/run/swarm.sock", server.socket()).expect("link the socket");
        server.add_user(ADMIN, Sudo::Free);
        wait_until(PATIENCE, "sshd", || server.log_of("sshd").contains("listening").then_some(()));
        server
    }

    /// Adds a user as whom the laptop can log in.
    pub(crate) fn add_user(&self, name: &str, sudo: Sudo<'_>) {
        let allow = |rule: &str| format!("echo '{name} ALL=(ALL) {rule}' >/etc/sudoers.d/{name}");
        let rights = match sudo {
            Sudo::Free => allow("NOPASSWD: ALL"),
            Sudo::Password(password) => {
                format!("echo '{name}:{password}' | chpasswd; {}", allow("ALL"))
            }
            Sudo::Denied => String::new(),
        };
        // Some systems have a group `admin`, so the user gets none of that name.
        let add = "useradd --no-log-init --no-user-group --create-home --password '*'";
        self.shell(&format!("{add} {name}; {rights}")).ok();
    }

    /// Installs a [`package`] and starts the daemon, as an administrator does by hand.
    pub(crate) fn install(&self, package: &Path) {
        self.shell(&format!("dpkg --install {}; systemctl enable --now swarm", package.display()))
            .ok();
    }

    /// Ends all programs at once, without a last packet.
    pub(crate) fn power_off(&self) {
        self.host.cut_off();
        self.host.kill_all();
    }

    /// Starts sshd and the daemon again after [`Server::power_off`].
    pub(crate) fn power_on(&self) {
        self.host.reconnect();
        self.shell("/usr/sbin/sshd -E /var/log/sshd.log; systemctl start swarm").ok();
    }

    /// Runs a script as root. It ends at the first command that fails.
    pub(crate) fn shell(&self, script: &str) -> Output {
        Output::of(as_root(&self.host).args(["-ec", script]))
    }

    /// Everything that `swarm` or `sshd` has logged.
    pub(crate) fn log_of(&self, program: &str) -> String {
        let path = self.host.directory().join(format!("root/var/log/{program}.log"));
        fs::read_to_string(path).unwrap_or_default()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if std::thread::panicking() {
            print_log(self.host.name(), &self.log_of("swarm"));
        }
    }
}

fn make_private(host: &Host) {
    Output::of(as_root(host).args(["-c", PRIVATE_ROOT, "private-root"]).arg(host.directory())).ok();
}

/// A shell without the test's variables.
fn as_root(host: &Host) -> Command {
    let mut command = host.command("sh");
    command.env_clear().envs([("PATH", PATH), ("HOME", "/root")]).stdin(Stdio::null());
    command
}
