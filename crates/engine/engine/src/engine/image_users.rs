//! Tells the image store which containers and tasks use an image.

use std::collections::{BTreeSet, HashMap};

use swarm_image::{Digest, ImageUser};

use super::Engine;

impl Engine {
    /// The containers that were created from an image or mount it, which matter when the image is removed.
    pub fn image_users(&self, image: &Digest) -> Vec<ImageUser> {
        self.all_image_users(|id| id == image.as_str()).into_values().flatten().collect()
    }

    /// The containers by the ID of their image, for the images that `wanted` accepts.
    pub fn all_image_users(
        &self,
        wanted: impl Fn(&str) -> bool,
    ) -> HashMap<String, Vec<ImageUser>> {
        let mut users: HashMap<String, Vec<ImageUser>> = HashMap::new();
        for container in self.inner.containers.all() {
            container.read(|record| {
                let mounted = record.mounted_images().map(|(_, id)| id);
                let images: BTreeSet<_> = mounted.chain([record.image_id.as_str()]).collect();
                for image in images.into_iter().filter(|image| wanted(image)) {
                    let container = record.id.to_string();
                    let user = ImageUser { container, running: record.is_running() };
                    users.entry(image.to_owned()).or_default().push(user);
                }
            });
        }
        users
    }

    /// Like [`image_users`](Self::image_users), for a prune: live tasks count even if they have no container yet.
    pub fn image_users_and_tasks(&self, image: &Digest) -> Vec<ImageUser> {
        let is_it = |name: &String| self.images().resolve(name).is_ok_and(|it| it.id == *image);
        let is_needed = self.inner.needs.images().iter().any(is_it);
        let mut users = self.image_users(image);
        users.extend(is_needed.then(|| ImageUser { container: String::new(), running: false }));
        users
    }
}
