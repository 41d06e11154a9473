//! Prepares the volumes that stand for a Compose project's folders and anonymous volumes.

use swarm_task_rules::labels::folders::has_folders;

use super::super::{anonymous_volumes, files, folders};
use super::{CHECK_INTERVAL, ContainerController, fatal};
use crate::controller::ControllerError;

impl ContainerController {
    /// Called when the task has its turn on its volumes. A container that runs has its data already.
    pub(super) async fn prepare_project_data(&self) -> Result<(), ControllerError> {
        let has_folders = has_folders(&self.task);
        let may_inherit = anonymous_volumes::may_inherit(&self.task);
        if !has_folders && !may_inherit {
            return Ok(());
        }
        // A start whose caller was cancelled may still be under way.
        drop(self.changing.lock().await);
        if self.runs().await {
            return Ok(());
        }
        if may_inherit {
            self.inherit_volumes().await?;
        }
        if has_folders { self.supply_folders().await } else { Ok(()) }
    }

    async fn inherit_volumes(&self) -> Result<(), ControllerError> {
        loop {
            let (engine, task, name) = (self.engine.clone(), self.task.clone(), self.name.clone());
            let work = move || anonymous_volumes::inherit(&engine, &task, &name);
            let holder = tokio::task::spawn_blocking(work).await.map_err(|error| fatal(&error))?;
            let holder = holder.map_err(|error| {
                ControllerError::temporary(format!("can't take over the last task's data: {error}"))
            })?;
            let Some(holder) = holder else { return Ok(()) };
            self.remarks.progress(format!("waiting for {holder} to release its volumes"));
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    async fn supply_folders(&self) -> Result<(), ControllerError> {
        let found = folders::of(&self.task, &files::folder_parts(&self.task, &self.dependencies)?);
        let (engine, name, remarks) =
            (self.engine.clone(), self.name.clone(), self.remarks.clone());
        self.run_to_completion(async move {
            let work =
                tokio::task::spawn_blocking(move || folders::prepare(&engine, &name, &found));
            let notices = work.await.map_err(|error| fatal(&error))?;
            notices.map_err(|error| fatal(&error))?.into_iter().for_each(|it| remarks.notice(it));
            Ok(())
        })
        .await
    }
}
