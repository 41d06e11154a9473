//! Reads what `restic.sh` reports: lines, compressed with gzip.

use std::io::Read as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use flate2::read::GzDecoder;
use swarm_proto::copies::Manifest;
use swarm_proto::repository::Backup;
use swarm_proto::v1::Task;

/// Several times what a report of the largest size unpacks to.
const TEXT_BYTES_MAX: u64 = 32 << 20;
/// A slot's name is a service's name and a number.
const SLOT_BYTES_MAX: usize = 100;

/// What a job has found or made.
#[derive(Debug, Default, PartialEq)]
pub struct Report {
    /// Each has a manifest.
    pub backups: Vec<Backup>,
    /// The repository has no backups but these.
    pub is_complete: bool,
    /// restic's ID of the repository.
    pub repository_id: String,
    /// The job has created the repository.
    pub has_created: bool,
    /// What a check has found.
    pub damage: Option<String>,
}

impl Report {
    /// `None` if the bytes are no report.
    pub fn read(bytes: &[u8]) -> Option<Self> {
        let mut text = Vec::new();
        GzDecoder::new(bytes).take(TEXT_BYTES_MAX).read_to_end(&mut text).ok()?;
        Some(Self::parse(&String::from_utf8_lossy(&text)))
    }

    pub(crate) fn of(task: &Task) -> Option<Self> {
        Self::read(&task.status.as_ref()?.local_volumes.as_ref()?.output)
    }

    fn parse(text: &str) -> Self {
        let mut report = Self::default();
        let mut manifest = None;
        for line in text.lines().map(|line| line.trim_matches('"')) {
            if let Some(encoded) = line.strip_prefix("manifest=") {
                manifest = decoded(encoded);
            } else if let Some(id) = line.strip_prefix("short_id\":\"") {
                let manifest = manifest.take().filter(|_| is_id(id));
                if manifest.is_some() {
                    report.backups.push(Backup { id: id.into(), manifest, ..Backup::default() });
                }
            } else {
                match line.split_once(' ').unwrap_or((line, "")) {
                    ("listed", _) => report.is_complete = true,
                    ("partial", _) => report.is_complete = false,
                    ("created", _) => report.has_created = true,
                    ("repository", id) if is_id(id) => report.repository_id = id.into(),
                    ("damage", "") => report.damage = Some("restic has found errors".into()),
                    ("damage", what) => report.damage = Some(what.into()),
                    _ => {}
                }
            }
        }
        report
    }
}

/// An ID becomes an argument of restic.
fn is_id(text: &str) -> bool {
    (8..=64).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn decoded(text: &str) -> Option<Manifest> {
    let manifest: Manifest = serde_json::from_slice(&STANDARD.decode(text).ok()?).ok()?;
    let is_name = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let slot = &manifest.slot;
    ((1..=SLOT_BYTES_MAX).contains(&slot.len()) && slot.chars().all(is_name)).then_some(manifest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_snapshots_with_a_manifest_count() {
        let tag = format!("\"manifest={}\"", STANDARD.encode(r#"{"Slot":"db.1","TakenMs":7}"#));
        let id = |id| format!("\"short_id\":\"{id}\"");
        let lines = [
            id("00000000"),
            tag.clone(),
            id("11111111"),
            id("22222222"),
            "\"manifest=!\"".into(),
            id("33333333"),
            tag,
            id("--prune-it"),
            "listed".into(),
        ];
        let report = Report::parse(&lines.join("\n"));
        assert_eq!(Vec::from_iter(report.backups.iter().map(|it| &it.id)), ["11111111"]);
        assert!(report.is_complete && !Report::parse("listed\npartial").is_complete);
        assert_eq!(Report::read(b"listed"), None);
    }
}
