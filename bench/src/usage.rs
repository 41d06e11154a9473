//! How busy the machine's cores are during a measurement. That shows whether they limit it.

use std::time::Duration;
use std::{fmt, fs, thread};

use anyhow::{Context, Result, bail};

/// The machine is quiet if its cores are this idle for one period.
const QUIET_IDLE_PERCENT: u64 = 85;
const QUIET_PERIOD: Duration = Duration::from_millis(500);
/// After so many periods, the load is taken to be permanent.
const QUIET_PERIODS_MAX: usize = 10;

/// Waits until earlier work has ended, so that neither side pays for the other's. For example, dockerd sets up its ingress
/// network after `swarm init` has returned.
pub(crate) fn await_quiet() -> Result<()> {
    for _ in 0..QUIET_PERIODS_MAX {
        let mut usage = Usage::default();
        usage.record(|| {
            thread::sleep(QUIET_PERIOD);
            crate::interrupt::check()
        })?;
        if usage.percent(usage.idle) >= QUIET_IDLE_PERCENT {
            break;
        }
    }
    Ok(())
}

/// The ticks of all cores together.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Usage {
    user: u64,
    kernel: u64,
    idle: u64,
}

impl Usage {
    /// Runs some work, and adds the ticks that pass meanwhile.
    pub(crate) fn record<T>(&mut self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let before = Self::since_boot()?;
        let result = work()?;
        let after = Self::since_boot()?;
        self.user += after.user.saturating_sub(before.user);
        self.kernel += after.kernel.saturating_sub(before.kernel);
        self.idle += after.idle.saturating_sub(before.idle);
        Ok(result)
    }

    fn percent(&self, ticks: u64) -> u64 {
        let all = (self.user + self.kernel + self.idle).max(1);
        (100 * ticks + all / 2) / all
    }

    fn since_boot() -> Result<Self> {
        Self::parse(&fs::read_to_string("/proc/stat")?).context("read /proc/stat")
    }

    fn parse(stat: &str) -> Result<Self> {
        let fields = stat.lines().next().unwrap_or_default().split_whitespace().skip(1);
        let ticks: Vec<u64> = fields.map(str::parse).collect::<Result<_, _>>()?;
        let [user, nice, system, idle, io_wait, irq, soft_irq, ..] = ticks[..] else {
            bail!("the first line is too short");
        };
        Ok(Self { user: user + nice, kernel: system + irq + soft_irq, idle: idle + io_wait })
    }
}

impl fmt::Display for Usage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [kernel, idle] = [self.kernel, self.idle].map(|ticks| self.percent(ticks));
        write!(formatter, "cores {kernel}% in the kernel, {idle}% idle")
    }
}

#[cfg(test)]
mod tests {
    use super::Usage;

    #[test]
    fn interrupts_count_for_the_kernel_and_waits_for_the_disk_as_idle() {
        let usage = Usage::parse("cpu  50 10 100 14 6 5 15 99 0 0\ncpu0 1 1 1 1 1 1 1\n").unwrap();
        assert_eq!(usage.to_string(), "cores 60% in the kernel, 10% idle");
    }
}
