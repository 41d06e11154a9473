//! Runs a program in a task, as `docker exec -it` does. The terminal is emulated here, and the browser gets only text.

use std::io;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use swarm_base::log::causes;
use swarm_client::objects::TaskId;
use swarm_http::percent::encoded;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;

use super::Context;

/// Each change sends all of these rows to the browser.
const SCROLLBACK_ROWS: usize = 500;
/// More columns or rows than a screen has.
const SIZE_MAX: usize = 500;
const READ_BYTES: usize = 4096;

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Size {
    columns: usize,
    rows: usize,
}

pub(crate) enum Input {
    Keys(String),
    Resize(Size),
}

pub(crate) struct Terminal {
    pub(crate) screen: avt::Terminal,
    /// How the program has ended.
    pub(crate) end: Option<String>,
    /// Only the user can fill it, and no key may be lost.
    input: mpsc::UnboundedSender<Input>,
}

#[derive(Debug, thiserror::Error)]
enum ExecError {
    #[error("the task has no container")]
    NoContainer,
    #[error(transparent)]
    Client(#[from] swarm_client::Error),
    #[error("the connection has broken")]
    Stream(#[from] io::Error),
}

impl Terminal {
    pub(crate) fn new(size: Size) -> (Self, mpsc::UnboundedReceiver<Input>) {
        let screen =
            avt::Terminal::with_scrollback(80, 24, Some(SCROLLBACK_ROWS)).expect("a valid size");
        let (input, receiver) = mpsc::unbounded_channel();
        let mut terminal = Self { screen, end: None, input };
        terminal.send(Input::Resize(size));
        (terminal, receiver)
    }

    pub(crate) fn send(&mut self, mut input: Input) {
        if let Input::Resize(Size { columns, rows }) = &mut input {
            *columns = (*columns).clamp(2, SIZE_MAX);
            *rows = (*rows).clamp(2, SIZE_MAX);
            self.screen.resize(*columns, *rows);
        }
        let _ = self.input.send(input);
    }
}

pub(crate) async fn run(
    context: Context,
    task: TaskId,
    program: String,
    input: mpsc::UnboundedReceiver<Input>,
) {
    let end = match exec(&context, &task, &program, input).await {
        // Stock engines report a missing program with either status.
        Ok(Some(status @ (126 | 127))) => {
            format!(
                "The program has ended with status {status}. The image may not have it; some have no shell."
            )
        }
        Ok(Some(status)) => format!("The program has ended with status {status}."),
        Ok(None) => "The connection has ended. The program may still run.".to_owned(),
        Err(error) => format!("Error: {}", causes(&error)),
    };
    change(&context, |terminal| terminal.end = Some(end));
}

/// Returns the exit status.
async fn exec(
    context: &Context,
    task: &TaskId,
    program: &str,
    mut input: mpsc::UnboundedReceiver<Input>,
) -> Result<Option<i64>, ExecError> {
    let container = context.dashboard.mirror.borrow().lists().and_then(|lists| {
        lists.tasks.iter().find(|it| it.id == *task).map(|it| encoded(&it.status.container.id.0))
    });
    let container = container.filter(|id| !id.is_empty()).ok_or(ExecError::NoContainer)?;
    let mut control = context.connect().await?;
    let mut attached = context.connect().await?;
    let words: Vec<_> = program.split_whitespace().collect();
    let request = json!({ "Cmd": words, "Tty": true, "AttachStdin": true, "AttachStdout": true, "AttachStderr": true });
    let created: Value =
        control.post(&format!("/containers/{container}/exec"), Some(&request)).await?;
    let path = format!("/exec/{}", encoded(created["Id"].as_str().unwrap_or_default()));
    let stream = attached.hijack(&format!("{path}/start"), &json!({ "Tty": true })).await?;
    let (output, mut keyboard) = tokio::io::split(stream);
    // Both fail once the program has ended, whose last output must still be shown.
    let typing = async {
        while let Some(input) = input.recv().await {
            match input {
                Input::Keys(keys) => _ = keyboard.write_all(keys.as_bytes()).await,
                Input::Resize(Size { columns, rows }) => {
                    let _ = control
                        .post::<()>(&format!("{path}/resize?w={columns}&h={rows}"), None)
                        .await;
                }
            }
        }
    };
    tokio::select! {
        shown = show(context, output) => shown?,
        () = typing => {}
    }
    let state: Value = context.connect().await?.get(&format!("{path}/json")).await?;
    Ok(state["ExitCode"].as_i64().filter(|_| state["Running"] == false))
}

async fn show(context: &Context, mut output: impl AsyncRead + Unpin) -> io::Result<()> {
    let mut bytes = Vec::with_capacity(READ_BYTES);
    while output.read_buf(&mut bytes).await? > 0 {
        // The last bytes may be the beginning of a character.
        let complete =
            bytes.len() - bytes.utf8_chunks().last().map_or(0, |chunk| chunk.invalid().len());
        // A short sequence can scroll by thousands of rows, which the emulator drops only at the end of a call.
        for piece in String::from_utf8_lossy(&bytes[..complete]).split_inclusive('\x1b') {
            change(context, |terminal| terminal.screen.feed(piece));
            tokio::task::consume_budget().await;
        }
        bytes.drain(..complete);
    }
    Ok(())
}

fn change(context: &Context, change: impl FnOnce(&mut Terminal)) {
    context.view.send_modify(|view| {
        if let Some(terminal) = &mut view.terminal {
            change(terminal);
        }
    });
}
