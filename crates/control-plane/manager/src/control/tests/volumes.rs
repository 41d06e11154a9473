//! Cluster volumes: what is refused, and what may change.

use swarm_proto::v1::volume_access_mode::{AccessType, BlockVolume};

use super::networks::{describe, set_role};
use super::*;

fn volume_spec(name: &str) -> VolumeSpec {
    let access_type = Some(AccessType::Block(BlockVolume {}));
    VolumeSpec {
        annotations: annotations(name),
        driver: Some(Driver { name: "disk".into(), ..Default::default() }),
        access_mode: Some(VolumeAccessMode { access_type, ..Default::default() }),
        ..Default::default()
    }
}

fn with_secret(secret: &str) -> VolumeSpec {
    let secrets = vec![VolumeSecret { key: "token".into(), secret: secret.into() }];
    VolumeSpec { secrets, ..volume_spec("v") }
}

#[tokio::test]
async fn volumes_are_checked_and_keep_their_secrets() {
    let (_, mut client) = cluster().await;
    let mut secret_id = String::new();
    for (name, data) in [("binary", vec![0xff]), ("text", b"t".to_vec())] {
        let spec = Some(SecretSpec { annotations: annotations(name), data, ..Default::default() });
        let created = client.create_secret(CreateSecretRequest { spec }).await.expect("created");
        secret_id = created.into_inner().secret.expect("a secret").id;
    }
    let capacity_range = Some(CapacityRange { required_bytes: 2, limit_bytes: 1 });
    for (spec, why) in [
        (VolumeSpec { driver: None, ..volume_spec("v") }, "driver must be specified"),
        (volume_spec(""), "meta: name must be provided"),
        (volume_spec("group:v"), "name must not begin with group:"),
        (VolumeSpec { access_mode: None, ..volume_spec("v") }, "AccessMode must not be nil"),
        (
            VolumeSpec { capacity_range, ..volume_spec("v") },
            "LimitBytes must not be less than RequiredBytes",
        ),
        (with_secret("missing"), "secret not found: missing"),
        (with_secret("binary"), "secret binary is not UTF-8 text, which CSI requires"),
    ] {
        let created = client.create_volume(CreateVolumeRequest { spec: Some(spec) }).await;
        refused(created, &format!("InvalidArgument desc = {why}"));
    }
    let created =
        client.create_volume(CreateVolumeRequest { spec: Some(with_secret("text")) }).await;
    let volume = created.expect("created").into_inner().volume.expect("a volume");
    assert_eq!(volume.spec, Some(with_secret(&secret_id)));
    refused(
        client.create_volume(CreateVolumeRequest { spec: Some(volume_spec("V")) }).await,
        "AlreadyExists desc = volume V already exists",
    );
    refused(
        client.remove_secret(RemoveSecretRequest { secret_id: secret_id.clone() }).await,
        "InvalidArgument desc = secret 'text' is in use by the volume v",
    );
    let update = |spec| UpdateVolumeRequest {
        volume_id: volume.id.clone(),
        volume_version: Some(Version { index: volume.version() }),
        spec: Some(spec),
    };
    refused(
        client.update_volume(update(volume_spec("v"))).await,
        "InvalidArgument desc = Secrets cannot be updated",
    );
    let paused = VolumeSpec { availability: 1, ..with_secret(&secret_id) };
    client.update_volume(update(paused.clone())).await.expect("updated");
    refused(client.update_volume(update(paused)).await, "Unknown desc = update out of sequence");
}

#[tokio::test]
async fn volumes_and_stock_managers_exclude_each_other() {
    let (store, mut client) = cluster().await;
    let request = |name: &str| CreateVolumeRequest { spec: Some(volume_spec(name)) };
    describe(&store, "worker", "stock").await;
    client.create_volume(request("v")).await.expect("a worker does no harm");
    let status = set_role(&store, &mut client, NodeRole::Manager).await.expect_err("refused");
    assert!(status.message().contains("the swarm has the cluster volume v"), "{status}");
    describe(&store, "manager", "stock").await;
    let status = client.create_volume(request("w")).await.expect_err("refused");
    assert!(status.message().contains("manager manager is a Docker Engine"), "{status}");
}
