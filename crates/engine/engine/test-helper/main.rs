//! The helper process of the engine's tests: the shim's executable, and a daemon to kill.

use std::path::{Path, PathBuf};
use std::time::Duration;

use bollard_stubs::models::{ContainerCreateBody, HostConfig};
use swarm_engine::{Engine, EngineConfig};

fn main() -> std::process::ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match args.split_first() {
        Some((applet, rest)) if applet == "shim" => {
            let code = swarm_shim::main(rest);
            std::process::ExitCode::from(u8::try_from(code).unwrap_or(1))
        }
        Some((applet, rest)) if applet == "daemon" => daemon(rest),
        Some((applet, rest)) if applet == "busy-daemon" => busy_daemon(rest),
        Some((applet, rest)) if applet == "leasing-daemon" => leasing_daemon(rest),
        Some((applet, _)) if applet == "write-to-itself" => write_to_itself(),
        _ => std::process::ExitCode::from(2),
    }
}

/// Tries to write to its own executable, as an image could that runs it as its program.
#[expect(clippy::print_stdout, reason = "the output of a test process")]
fn write_to_itself() -> std::process::ExitCode {
    match std::fs::File::options().append(true).open("/proc/self/exe") {
        Ok(_) => println!("opened"),
        Err(error) => println!("{error}"),
    }
    std::process::ExitCode::SUCCESS
}

/// Opens an engine on `<directory>/data` and `<directory>/exec`, starts the container `<name>`, creates the file
/// `started`, and waits to be killed.
fn daemon(args: &[String]) -> std::process::ExitCode {
    let [directory, name] = args else { return std::process::ExitCode::from(2) };
    serve(directory, async |engine: Engine, directory: &Path| -> Outcome {
        engine.start(name).await?;
        std::fs::write(directory.join("started"), "")?;
        std::future::pending().await
    })
}

/// Opens an engine like [`daemon`], creates the file `started`, and starts one container after another until it is
/// killed.
fn busy_daemon(args: &[String]) -> std::process::ExitCode {
    let [directory] = args else { return std::process::ExitCode::from(2) };
    serve(directory, async |engine: Engine, directory: &Path| -> Outcome {
        std::fs::write(directory.join("started"), "")?;
        loop {
            let host = HostConfig { network_mode: Some("none".to_owned()), ..Default::default() };
            let body = ContainerCreateBody {
                image: Some("busybox:test".to_owned()),
                cmd: Some(["sleep", "1000"].map(str::to_owned).to_vec()),
                volumes: Some(vec!["/data".to_owned()]),
                host_config: Some(host),
                ..Default::default()
            };
            let container = engine.create(None, body).await?;
            engine.start(&container.id).await?;
        }
    })
}

/// Opens an engine like [`daemon`], pauses the container `<name>` as for a copy, creates the file `started`, and renews a
/// lease on the volume `db` until it is killed.
fn leasing_daemon(args: &[String]) -> std::process::ExitCode {
    let [directory, name] = args else { return std::process::ExitCode::from(2) };
    serve(directory, async |engine: Engine, directory: &Path| -> Outcome {
        let renewing = engine.clone();
        let started = directory.join("started");
        let renew = async move {
            while renewing.set_lease("db.1", vec!["db".to_owned()], Duration::from_secs(2)).is_ok()
                && std::fs::write(&started, "").is_ok()
            {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        let names = std::slice::from_ref(name);
        Ok(engine.while_paused_briefly(names, Duration::from_secs(600), renew).await?)
    })
}

type Outcome = Result<(), Box<dyn std::error::Error>>;

/// Opens an engine below `directory` and does `work` with it. An error is written to the file `failed`.
fn serve(
    directory: &str,
    work: impl AsyncFnOnce(Engine, &Path) -> Outcome,
) -> std::process::ExitCode {
    let directory = PathBuf::from(directory);
    let open_and_work = async {
        let exe = std::env::current_exe()?;
        let mut config = EngineConfig::new(directory.join("data"), directory.join("exec"), exe);
        // This is the cgroup of the test's own engine.
        let name = directory.to_string_lossy().trim_start_matches('/').replace('/', "-");
        config.cgroup_parent = Path::new("/").join(name);
        work(Engine::open(config, None).await?, &directory).await
    };
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let done = runtime.map_err(Into::into).and_then(|runtime| runtime.block_on(open_and_work));
    let _ = std::fs::write(directory.join("failed"), format!("{done:?}"));
    std::process::ExitCode::FAILURE
}
