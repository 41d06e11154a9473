//! Saves the results of `--publish` beside the measured executable, so that a run continues after a failure or Ctrl-C.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::SystemTime;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use swarm_testkit::swarm_binary;

use crate::table::Row;

#[derive(Serialize, Deserialize)]
pub(crate) struct Journal {
    /// When the executable was built.
    built: SystemTime,
    measurements: BTreeMap<String, Vec<Row>>,
}

impl Journal {
    /// Starts afresh unless the saved results are those of this executable.
    pub(crate) fn open() -> Result<Self> {
        let built = fs::metadata(swarm_binary())?.modified()?;
        let saved = fs::read(path()).ok().and_then(|text| serde_json::from_slice(&text).ok());
        let saved = saved.filter(|saved: &Self| saved.built == built);
        Ok(saved.unwrap_or(Self { built, measurements: BTreeMap::new() }))
    }

    /// The results of a measurement that has succeeded.
    pub(crate) fn rows(&self, name: &str) -> Option<Vec<Row>> {
        let rows = self.measurements.get(name)?;
        rows.iter().all(|row| row.failures().next().is_none()).then(|| rows.clone())
    }

    pub(crate) fn save(&mut self, name: &str, rows: &[Row]) -> Result<()> {
        self.measurements.insert(name.to_owned(), rows.to_vec());
        fs::write(path(), serde_json::to_vec(self)?)
            .with_context(|| format!("can't write {}", path().display()))
    }
}

fn path() -> PathBuf {
    swarm_binary().with_file_name("bench-results.json")
}
