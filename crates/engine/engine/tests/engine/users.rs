//! Checks that the users of volumes and images are the same, whether queried all at once or one by one.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn users_of_all_objects_match_the_users_of_each() {
    let Some(fixture) = Fixture::open().await else { return };
    let engine = &fixture.engine;
    // The first container mounts the shared volume twice, but counts once.
    for (name, binds) in [
        ("twice", &["shared:/a", "shared:/b"][..]),
        ("once", &["shared:/a", "own:/b"][..]),
        ("never", &[][..]),
    ] {
        fixture
            .create(name, "true", HostConfig { binds: strings(binds), ..Default::default() })
            .await;
    }
    engine
        .volumes()
        .local()
        .create(swarm_engine::volume::CreateVolume {
            name: "idle".to_owned(),
            ..Default::default()
        })
        .expect("create");
    let users = engine.volumes().users_of_each();
    for (volume, count) in [("shared", 2), ("own", 1), ("idle", 0)] {
        let of_all = users(volume);
        assert_eq!(of_all.len(), count, "{volume}");
        assert_eq!(of_all, engine.volumes().users(volume), "{volume}");
    }
    let image = engine.images().resolve("busybox:test").expect("image").id.clone();
    let users = engine.all_image_users(|_| true);
    assert_eq!(users[image.as_str()].len(), 3);
    assert_eq!(engine.image_users(&image).len(), 3);
}
