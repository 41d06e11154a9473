//! Targets, and the time before a manager has sent the data.

use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{ContainerSpec, Secret, SecretReference, SecretSpec, TaskSpec};

use super::*;

/// A task that has the secret `key` at these targets.
fn task(targets: &[&str]) -> Task {
    let reference = |target: &&str| SecretReference {
        secret_id: "s1".into(),
        secret_name: "key".into(),
        target: Some(secret_reference::Target::File(FileTarget {
            name: (*target).into(),
            ..FileTarget::default()
        })),
    };
    let secrets = targets.iter().map(reference).collect();
    let runtime = Some(Runtime::Container(ContainerSpec { secrets, ..ContainerSpec::default() }));
    Task { spec: Some(TaskSpec { runtime, ..TaskSpec::default() }.into()), ..Task::default() }
}

#[test]
fn targets_stay_in_the_container() {
    for (target, expect) in [
        ("key", "/run/secrets/key"),
        ("./a//b", "/run/secrets/a/b"),
        ("/etc/key", "/etc/key"),
        ("../../../../key", "/key"),
    ] {
        assert_eq!(targets(&task(&[target])), Ok(vec![expect.into()]));
    }
}

#[test]
fn refuses_targets_that_can_not_be_files() {
    for (wanted, expect) in [
        (&["/"][..], "it must name a file"),
        (&["."], "it must name a file"),
        (&["a/.."], "it must name a file"),
        (&["a\0"], "it must name a file"),
        (&["a", "/run/secrets/a"], "conflicting target: '/run/secrets/a'"),
        (&["/a/b/c", "/a"], "conflicting target: '/a'"),
    ] {
        let error = targets(&task(wanted)).expect_err(expect).to_string();
        assert!(error.ends_with(expect), "{error}");
    }
}

#[test]
fn a_secret_is_missing_only_after_a_complete_assignment() {
    let dependencies = Dependencies::default();
    let files = |targets| contents(&task(targets), &Context::default(), &dependencies);
    assert!(files(&[]).is_ok());
    assert!(matches!(files(&["key"]), Err(ControllerError::Temporary(..))));
    dependencies.set_complete();
    assert!(matches!(files(&["key"]), Err(ControllerError::Fatal(..))));
    let spec = Some(SecretSpec { data: b"\xff{{".to_vec(), ..SecretSpec::default() });
    dependencies.put_secret(Secret { id: "s1".into(), spec, ..Secret::default() });
    assert_eq!(files(&["key"]).expect("files")[0].data, b"\xff{{");
    dependencies.clear();
    assert!(matches!(files(&["key"]), Err(ControllerError::Temporary(..))));
}
