//! `docker attach` and `docker logs`, and the size of a container's terminal.

use futures::Stream;
use swarm_base::error::{Error, Result, io as io_error};

use super::Engine;
use crate::container::Record;
use crate::container::attach::Attachment;
use crate::container::attacher::AttachOptions;
use crate::container::logs::log_attributes;
use crate::container::logs::log_entry::{LogEntry, LogOptions};

impl Engine {
    /// Attaches to a container's streams. If the container does not run, this attaches to its next run.
    pub async fn attach(&self, reference: &str, options: AttachOptions) -> Result<Attachment> {
        let container = self.container(reference)?;
        let attachment = container.attach(reference, options).await?;
        container.publish(&self.inner.events, "attach", &[]);
        Ok(attachment)
    }

    /// Sets the size of a running container's terminal.
    pub async fn resize(&self, reference: &str, rows: u16, columns: u16) -> Result<()> {
        let container = self.container(reference)?;
        let shim = container.shim().filter(|_| container.read(Record::is_running));
        let shim = shim
            .ok_or_else(|| Error::conflict(format!("Container {} is not running", container.id)))?;
        let resized = shim.resize(rows, columns).await;
        resized.map_err(io_error(format!("resizing the terminal of {reference}")))?;
        let size = [("height", rows.to_string()), ("width", columns.to_string())];
        container.publish(&self.inner.events, "resize", &size);
        Ok(())
    }

    /// Reads a container's log as a stream, oldest line first.
    pub fn logs(
        &self,
        reference: &str,
        options: LogOptions,
    ) -> Result<impl Stream<Item = Result<LogEntry>> + Send + 'static + use<>> {
        self.container(reference)?.logs(options)
    }

    /// The attributes of every line of a container's log, as pairs of key and value.
    pub fn log_attributes(&self, reference: &str) -> Result<Vec<(String, String)>> {
        Ok(self.container(reference)?.read(log_attributes::attributes))
    }
}
