//! The statistics of a run.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use hyper::StatusCode;

/// The statistics of a run.
#[derive(Debug, Default)]
pub struct Report {
    /// For each acknowledged vote, the duration of the successful attempt.
    answers: Vec<Duration>,
    /// The longest time until a vote was acknowledged, including retries.
    longest: Duration,
    /// Votes that changed an earlier one.
    pub changes: u64,
    /// Refused attempts by HTTP status.
    pub refused: BTreeMap<u16, u64>,
    /// Attempts without an answer.
    pub broken: u64,
    /// Voters who gave up.
    pub gave_up: u64,
    /// The duration of the run.
    pub duration: Duration,
}

impl Report {
    pub(super) fn acknowledged(&mut self, answer: Duration, total: Duration) {
        self.answers.push(answer);
        self.longest = self.longest.max(total);
    }

    pub(super) fn refused(&mut self, status: StatusCode) {
        *self.refused.entry(status.as_u16()).or_default() += 1;
    }

    pub(super) fn add(&mut self, other: Self) {
        self.answers.extend(other.answers);
        self.longest = self.longest.max(other.longest);
        self.changes += other.changes;
        for (status, count) in other.refused {
            *self.refused.entry(status).or_default() += count;
        }
        self.broken += other.broken;
        self.gave_up += other.gave_up;
    }

    /// Returns the number of acknowledged votes.
    #[must_use]
    pub fn votes(&self) -> usize {
        self.answers.len()
    }

    /// Returns the given percentile of the response times.
    fn percentile(&self, percent: usize) -> Duration {
        let mut answers = self.answers.clone();
        let at = (answers.len() * percent / 100).min(answers.len().saturating_sub(1));
        if answers.is_empty() { Duration::ZERO } else { *answers.select_nth_unstable(at).1 }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let votes = self.votes();
        let rate = u128::try_from(votes).unwrap_or(0) * 1000 / self.duration.as_millis().max(1);
        writeln!(
            formatter,
            "acknowledged  {votes} votes in {:.1?}, {rate} a second",
            self.duration
        )?;
        writeln!(formatter, "changed       {} of them changed an earlier one", self.changes)?;
        writeln!(
            formatter,
            "answers       {:.1?} median, {:.1?} at 99 %; longest time with retries {:.1?}",
            self.percentile(50),
            self.percentile(99),
            self.longest
        )?;
        let refused: Vec<String> =
            self.refused.iter().map(|(status, count)| format!("{count} with {status}")).collect();
        let refused = if refused.is_empty() { "none".into() } else { refused.join(", ") };
        writeln!(formatter, "refused       {refused}; not answered: {}", self.broken)?;
        write!(formatter, "gave up       {}", self.gave_up)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adds_the_statistics_of_all_tasks() {
        let mut report = Report::default();
        for tenths in 1..=10 {
            let mut task = Report::default();
            task.acknowledged(Duration::from_millis(tenths), Duration::from_millis(2 * tenths));
            task.refused(StatusCode::SERVICE_UNAVAILABLE);
            report.add(task);
        }
        report.duration = Duration::from_secs(2);
        let text = report.to_string();
        for expect in
            ["10 votes in 2.0s, 5 a second", "6.0ms median, 10.0ms at", "20.0ms", "10 with 503"]
        {
            assert!(text.contains(expect), "{expect} is missing: {text}");
        }
        assert!(Report::default().to_string().contains("refused       none"));
    }
}
