//! The list of containers as JSON. Dashboards ask for it all the time, so each container's entry is reused.
//!
//! An entry depends on the record, and a change of the record discards it. What else it depends on is compared for each
//! list ([`Surroundings`]). The status changes with time, so it is filled in for each list.

use std::sync::Arc;
use std::time::Duration;

use bollard_stubs::models::ContainerSummary;
use swarm_base::error::{Error, Result};
use swarm_docker_values::timestamp;

use super::selection::ListOptions;
use super::{Listing, status_text};
use crate::container::list_entry::{ListedJson, Surroundings};

/// How long an entry lasts, so that a daemon at rest holds none. Dashboards ask several times within this.
const LIFETIME: Duration = Duration::from_secs(60);

impl Listing {
    /// [`Listing::list`] as a JSON array.
    pub fn list_json(&self, options: &ListOptions) -> Result<Vec<u8>> {
        if options.size {
            return serde_json::to_vec(&self.list(options)?).map_err(not_serializable);
        }
        let now = timestamp::now_nanos();
        let mut fresh = Vec::new();
        let entries = self.select(options, |container, record, surroundings| {
            let entry = match container.list_entry() {
                Some(entry) if entry.surroundings == surroundings => entry,
                _ => {
                    let summary = self.summary(record, &surroundings);
                    let entry = Arc::new(ListedJson::new(summary, surroundings)?);
                    container.set_list_entry(&entry);
                    fresh.push(entry.clone());
                    entry
                }
            };
            Ok((entry, status_text(record, now)))
        })?;
        // Containers refer to their entries weakly. This task owns them.
        if !fresh.is_empty() {
            tokio::spawn(async move {
                tokio::time::sleep(LIFETIME).await;
                drop(fresh);
            });
        }
        Ok(join(&entries.into_iter().collect::<Result<Vec<_>>>()?))
    }
}

impl ListedJson {
    fn new(mut summary: ContainerSummary, surroundings: Surroundings) -> Result<Self> {
        // The ID marks the place. Only a label could have the same key before it, and labels are older than the ID.
        summary.status.clone_from(&summary.id);
        let text = serde_json::to_string(&summary).map_err(not_serializable)?;
        let key = r#""Status":""#;
        let id = summary.id.unwrap_or_default();
        let place = text.find(&format!("{key}{id}")).map(|at| at + key.len());
        let place = place.ok_or_else(|| Error::system("a container's summary has no status"))?;
        Ok(Self {
            surroundings,
            before: text[..place].into(),
            after: text[place + id.len()..].into(),
        })
    }
}

/// A status has no characters that JSON escapes.
fn join(entries: &[(Arc<ListedJson>, String)]) -> Vec<u8> {
    let bytes = |(entry, status): &(Arc<ListedJson>, String)| {
        entry.before.len() + status.len() + entry.after.len() + ",".len()
    };
    // The API adds the newline.
    let mut text = String::with_capacity(entries.iter().map(bytes).sum::<usize>() + "[]\n".len());
    text.push('[');
    for (index, (entry, status)) in entries.iter().enumerate() {
        if index > 0 {
            text.push(',');
        }
        text.push_str(&entry.before);
        text.push_str(status);
        text.push_str(&entry.after);
    }
    text.push(']');
    text.into_bytes()
}

fn not_serializable(error: serde_json::Error) -> Error {
    Error::system(format!("can't list containers: {error}")).with_source(error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equals_what_serde_writes() {
        let summary = ContainerSummary {
            id: Some("abc".into()),
            names: Some(vec![r#""Status":"abc"#.into()]),
            labels: Some([("Status".into(), String::new())].into()),
            status: Some("Up 2 seconds".into()),
            mounts: Some(Vec::new()),
            ..ContainerSummary::default()
        };
        let entry = ListedJson::new(summary.clone(), Surroundings::default()).expect("an entry");
        let entry = (Arc::new(entry), "Up 2 seconds".to_owned());
        for count in 0..3 {
            let expect = serde_json::to_vec(&vec![summary.clone(); count]).expect("JSON");
            assert_eq!(join(&vec![entry.clone(); count]), expect);
        }
    }
}
