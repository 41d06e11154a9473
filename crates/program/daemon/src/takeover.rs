//! `swarm takeover`: shows the engine's plan for the data of a stopped dockerd, asks, and carries it out.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, bail};
use swarm_base::terminal;
use swarm_takeover::{Item, Options, Takeover, Verdict};

use crate::directories;
use crate::flags::DATA_ROOT;
use crate::root_lock::RootLock;

const DOCKERS_ROOT: &str = "/var/lib/docker";
/// Where the containerd of Docker's packages keeps its data.
const CONTAINERDS_ROOT: &str = "/var/lib/containerd";
/// The exit code if everything went as planned, and the plan left something with dockerd.
const SOME_STAY: u8 = 3;

/// The flags of `swarm takeover`.
#[derive(Debug, clap::Args)]
pub struct TakeoverFlags {
    /// Root directory of dockerd's data
    #[arg(long, value_name = "path", default_value = DOCKERS_ROOT)]
    from: PathBuf,
    /// Root directory of containerd's data, if dockerd kept its images there
    #[arg(long, value_name = "path")]
    containerd_root: Option<PathBuf>,
    /// Root directory of the daemon's data
    #[arg(long, value_name = "path", default_value = DATA_ROOT)]
    data_root: PathBuf,
    /// Copy the files of images instead of sharing them with dockerd by hard links
    #[arg(long)]
    copy_layers: bool,
    /// Go on even if the free space seems too small
    #[arg(long)]
    ignore_space: bool,
    /// Only show the plan
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// Do not ask before moving
    #[arg(short, long)]
    yes: bool,
}

/// Runs the command.
///
/// # Errors
/// If a daemon runs, space is lacking, or an item of the plan could not be moved.
pub fn take_over(flags: &TakeoverFlags) -> anyhow::Result<ExitCode> {
    let data_root = std::path::absolute(&flags.data_root)?;
    let from = flags.from.canonicalize().with_context(|| flags.from.display().to_string())?;
    // Before anything is created there.
    if data_root
        .ancestors()
        .any(|directory| directory.canonicalize().is_ok_and(|real| real == from))
    {
        bail!("--data-root must be outside of {}", from.display());
    }
    directories::prepare(&data_root, &data_root)?;
    let _lock = RootLock::take(&data_root, "--data-root")?;
    let is_packaged = flags.from == Path::new(DOCKERS_ROOT) && !from.join("containerd").exists();
    let of_package = || is_packaged.then(|| CONTAINERDS_ROOT.into());
    let containerd_root = flags.containerd_root.clone().or_else(of_package);
    let options = Options { from, containerd_root, data_root, copies_layers: flags.copy_layers };
    let takeover = Takeover::plan(&options)?;

    takeover.items().for_each(|item| terminal::text(&planned(item)));
    let count =
        |is: fn(&Verdict) -> bool| takeover.items().filter(|item| is(&item.verdict)).count();
    let moving = count(|verdict| matches!(verdict, Verdict::Moves(_)));
    let staying = count(|verdict| matches!(verdict, Verdict::Stays(_)));
    let (needed, free) = takeover.space()?;
    let space = format!("{} needed, {} free", size(needed), size(free));
    terminal::line(&format!("\n{moving} to move, {staying} can't move; {space}"));
    if needed > free && !flags.ignore_space {
        bail!("not enough space in {}: {space}", options.data_root.display());
    }
    let outcome = ExitCode::from(if staying == 0 { 0 } else { SOME_STAY });
    if flags.dry_run || moving == 0 {
        return Ok(outcome);
    }
    if !flags.yes && !is_confirmed()? {
        bail!("nothing was moved; --yes moves without asking");
    }
    let mut failed = 0;
    takeover.run(|Item { kind, name, verdict, .. }| match verdict {
        Verdict::Stays(why) => {
            failed += 1;
            terminal::error(format_args!("{kind} {name}: {why}"));
        }
        _ => terminal::line(&format!("moved {kind} {name}")),
    });
    if failed > 0 {
        bail!("{failed} of {moving} did not move; remove the cause and run the command again");
    }
    terminal::line(&format!("Done. {} is unchanged.", options.from.display()));
    Ok(outcome)
}

/// An item's lines of the plan.
fn planned(Item { kind, name, verdict, notes }: &Item) -> String {
    let (action, detail) = match verdict {
        Verdict::Moves(0) => ("move", String::new()),
        Verdict::Moves(bytes) => ("move", format!(" ({})", size(*bytes))),
        Verdict::Present => ("here", String::new()),
        Verdict::Stays(why) => ("STAYS", format!(": {why}")),
    };
    let notes = notes.iter().map(|note| format!("{:16}note: {note}\n", ""));
    [format!("{action:6}{kind:10}{name}{detail}\n")].into_iter().chain(notes).collect()
}

fn is_confirmed() -> std::io::Result<bool> {
    terminal::text("Continue? [y/N] ");
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer)?;
    Ok(["y", "yes"].contains(&answer.trim().to_lowercase().as_str()))
}

fn size(bytes: u64) -> String {
    let units = [(1e12, "TB"), (1e9, "GB"), (1e6, "MB")];
    let bytes = bytes as f64;
    let (factor, unit) =
        units.into_iter().find(|(factor, _)| bytes >= *factor).unwrap_or((1e3, "kB"));
    format!("{:.1} {unit}", bytes / factor)
}
