//! Launches a shim, and reads its reply.

use std::path::Path;
use std::process::Stdio;

use swarm_base::error::{Error, Result, io as io_error};
use swarm_shim::{LaunchReply, ReadOnlyExecutable};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::Command;

use crate::config::EngineConfig;

/// Spawns the shim for a bundle and waits for its reply. The applet is `run` for a container, and `exec` for another
/// process.
pub(crate) async fn launch(
    config: &EngineConfig,
    executable: &ReadOnlyExecutable,
    applet: &str,
    bundle: &Path,
) -> Result<LaunchReply> {
    let messages = bundle.join("shim.log");
    let messages = std::fs::File::create(&messages).map_err(io_error(messages.display()))?;
    let mut child = Command::new(executable.path())
        .arg0(&config.shim_exe)
        .args(&config.shim_args)
        .arg(applet)
        .arg(bundle)
        .env_clear()
        // Log drivers write the daemon's local time.
        .envs(["TZ", "TZDIR"].into_iter().filter_map(|name| Some((name, std::env::var_os(name)?))))
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(messages)
        .spawn()
        .map_err(io_error(config.shim_exe.display()))?;
    let mut text = String::new();
    if let Some(mut stdout) = child.stdout.take() {
        let read = BufReader::new(&mut stdout).read_line(&mut text).await;
        read.map_err(io_error("reading the shim's reply"))?;
        if text.is_empty() {
            let _ = stdout.read_to_string(&mut text).await;
        }
    }
    // Reap the shim when it exits, which may be much later.
    tokio::spawn(async move { child.wait().await });
    serde_json::from_str(&text).map_err(|e| {
        let log = std::fs::read_to_string(bundle.join("shim.log")).unwrap_or_default();
        let message = match log.trim() {
            "" => "the shim ended without an answer".to_owned(),
            log => format!("the shim did not answer: {log}"),
        };
        Error::system(message).with_source(e)
    })
}
