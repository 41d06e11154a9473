//! Services: lifecycle, refused changes and published ports.

use super::*;

#[tokio::test]
async fn services_are_created_updated_and_removed() {
    let (_, mut client) = cluster().await;
    let first = create(&mut client, spec("web")).await.expect("created");
    refused(
        create(&mut client, spec("WEB")).await,
        "AlreadyExists desc = name conflicts with an existing object: service WEB already exists",
    );
    let mut wanted = spec("web");
    wanted.mode = Some(Mode::Replicated(ReplicatedService { replicas: 5 }));
    let answer = client.update_service(update_of(&first, wanted.clone())).await.expect("updated");
    let second = answer.into_inner().service.expect("a service");
    assert_eq!((&second.spec, &second.previous_spec), (&Some(wanted.clone()), &first.spec));
    assert_eq!(second.spec_version.map(|v| v.index), Some(first.version()));
    refused(
        client.update_service(update_of(&first, wanted)).await,
        "Unknown desc = update out of sequence",
    );
    let rollback = UpdateServiceRequest {
        rollback: Rollback::Previous.into(),
        ..update_of(&second, spec("web"))
    };
    let third = client.update_service(rollback).await.expect("rolled back").into_inner().service;
    let third = third.expect("a service");
    assert_eq!((&third.spec, &third.previous_spec), (&first.spec, &second.spec));
    assert_eq!(
        third.update_status.map(|s| s.message).as_deref(),
        Some("manually requested rollback")
    );
    let get = GetServiceRequest { service_id: first.id.clone(), insert_defaults: true };
    let shown = client.get_service(get.clone()).await.expect("found").into_inner().service;
    assert_eq!(shown.and_then(|s| s.spec?.update).map(|update| update.parallelism), Some(1));
    let remove = RemoveServiceRequest { service_id: first.id.clone() };
    client.remove_service(remove.clone()).await.expect("removed");
    let gone = format!("NotFound desc = service {} not found", first.id);
    refused(client.remove_service(remove).await, &gone);
    refused(client.get_service(get).await, &gone);
}

/// A change that is too large for a stock manager must not get into the log.
#[tokio::test]
async fn refuses_changes_that_are_too_large_to_replicate() {
    let (store, mut client) = cluster().await;
    let labelled = |bytes: usize| {
        let mut spec = spec("web");
        let labels = &mut spec.annotations.get_or_insert_default().labels;
        labels.insert("large".into(), "x".repeat(bytes));
        spec
    };
    let is_refused = |answer: Result<(), Status>| {
        let status = answer.expect_err("refused");
        assert_eq!(status.code(), tonic::Code::InvalidArgument);
        assert!(status.message().contains("too large"), "{status}");
    };
    is_refused(create(&mut client, labelled(3 << 20)).await.map(drop));
    assert_eq!(store.view().len::<Service>(), 0);
    let service = create(&mut client, labelled(1_570_000)).await.expect("created");
    // A service also stores its previous spec.
    let update = update_of(&service, labelled(1_571_000));
    is_refused(client.update_service(update).await.map(drop));
    assert_eq!(
        store.view().get::<Service>(&service.id).map(|s| s.version()),
        Some(service.version())
    );
    client.update_service(update_of(&service, labelled(100))).await.expect("updated");
}

#[tokio::test]
async fn an_update_is_out_of_sequence_only_if_the_spec_has_changed() {
    let (store, mut client) = cluster().await;
    let first = create(&mut client, spec("web")).await.expect("created");
    let progress = |message: &'static str| {
        let store = store.clone();
        let id = first.id.clone();
        async move {
            let written = store.update(|tx| {
                let mut service = Service::clone(tx.get::<Service>(&id).expect("is there"));
                service.update_status.get_or_insert_default().message = message.to_owned();
                tx.update(service)
            });
            written.await.expect("written");
        }
    };
    let scaled = |replicas| ServiceSpec {
        mode: Some(Mode::Replicated(ReplicatedService { replicas })),
        ..spec("web")
    };
    let updated = |answer: Result<tonic::Response<UpdateServiceResponse>, Status>| {
        answer.expect("updated").into_inner().service.expect("a service")
    };
    // The status has changed since it was read, but the spec has not.
    progress("update in progress").await;
    let second = updated(client.update_service(update_of(&first, scaled(3))).await);
    progress("update in progress").await;
    progress("update completed").await;
    let third = updated(client.update_service(update_of(&second, scaled(4))).await);
    assert_eq!(third.spec, Some(scaled(4)));
    let out_of_sequence = "Unknown desc = update out of sequence";
    for stale in [&first, &second] {
        refused(client.update_service(update_of(stale, scaled(5))).await, out_of_sequence);
    }
    // A rollback changes the spec too, although its version goes back.
    let back = UpdateServiceRequest {
        rollback: Rollback::Previous.into(),
        ..update_of(&third, scaled(4))
    };
    let fourth = updated(client.update_service(back).await);
    assert_eq!(fourth.spec, Some(scaled(3)));
    progress("rollback completed").await;
    refused(client.update_service(update_of(&third, scaled(5))).await, out_of_sequence);
    let mut from_the_future = fourth.clone();
    from_the_future.meta_mut().version = Some(Version { index: 1_000_000 });
    refused(client.update_service(update_of(&from_the_future, scaled(5))).await, out_of_sequence);
    updated(client.update_service(update_of(&fourth, scaled(6))).await);
}

#[tokio::test]
async fn refuses_changes_that_need_a_new_service() {
    let (_, mut client) = cluster().await;
    let service = create(&mut client, spec("web")).await.expect("created");
    let global = ServiceSpec { mode: Some(Mode::Global(GlobalService {})), ..spec("web") };
    for (wanted, expect) in [
        (spec("api"), "Unimplemented desc = renaming services is not supported"),
        (global, "Unimplemented desc = service mode change is not allowed"),
    ] {
        refused(client.update_service(update_of(&service, wanted)).await, expect);
    }
    let nobody = Service { id: "nobody".into(), ..service };
    refused(
        client.update_service(update_of(&nobody, spec("web"))).await,
        "NotFound desc = service nobody not found",
    );
}

#[tokio::test]
async fn refuses_conflicting_ports() {
    let (store, mut client) = cluster().await;
    refused(
        create(&mut client, with_ports("web", vec![port(80, PublishMode::Ingress)])).await,
        "FailedPrecondition desc = service needs ingress network, but no ingress network is present",
    );
    let network =
        NetworkSpec { annotations: annotations("ingress"), ingress: true, ..Default::default() };
    let network = Network { id: "ingress".into(), spec: Some(network), ..Default::default() };
    store.update(|tx| tx.create(network)).await.expect("written");
    let first =
        with_ports("first", vec![port(80, PublishMode::Ingress), port(81, PublishMode::Host)]);
    let first = create(&mut client, first).await.expect("created");
    for (number, mode, kind) in [
        (80, PublishMode::Ingress, Some("an ingress")),
        (80, PublishMode::Host, Some("an ingress")),
        (81, PublishMode::Ingress, Some("a host-published")),
        (81, PublishMode::Host, None),
    ] {
        let result = create(&mut client, with_ports("second", vec![port(number, mode)])).await;
        match kind {
            None => drop(result.expect("created")),
            Some(kind) => refused(
                result,
                &format!(
                    "InvalidArgument desc = port '{number}' is already in use by service 'first' ({}) as {kind} port",
                    first.id
                ),
            ),
        }
    }
}

#[tokio::test]
async fn an_update_runs_a_scheduled_job_only_if_forced() {
    let (_, mut client) = cluster().await;
    let job = |labels: &[(&str, &str)], env: &str, force_update: u64| {
        let mut wanted = spec("job");
        wanted.mode =
            Some(Mode::ReplicatedJob(ReplicatedJob { max_concurrent: 1, total_completions: 1 }));
        container(&mut wanted).env = vec![env.to_owned()];
        wanted.task.get_or_insert_default().force_update = force_update;
        wanted.annotations.get_or_insert_default().labels =
            labels.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        wanted
    };
    let hourly = [("swarm.cron", "@hourly")];
    refused(
        create(&mut client, ServiceSpec { mode: spec("web").mode, ..job(&hourly, "", 0) }).await,
        "InvalidArgument desc = label swarm.cron=\"@hourly\": only jobs have a schedule: \
         create the service with --mode replicated-job or global-job",
    );
    let mut service = create(&mut client, job(&hourly, "", 0)).await.expect("created");
    let job_state = |service: &Service| {
        let status = service.job_status.clone().unwrap_or_default();
        let iteration = status.job_iteration.unwrap_or_default().index;
        (iteration, status.cron.is_some_and(|cron| cron.awaits_first))
    };
    assert_eq!(job_state(&service), (0, true));
    for (case, wanted, expect) in [
        ("another environment", job(&hourly, "A=b", 0), (0, true)),
        ("forced", job(&hourly, "A=b", 1), (0, false)),
        ("forced again", job(&hourly, "A=b", 2), (1, false)),
        ("another schedule", job(&[("swarm.cron", "@daily")], "A=b", 2), (1, false)),
        ("no schedule any more", job(&[], "A=b", 2), (1, false)),
        ("as Docker's", job(&[], "A=c", 2), (2, false)),
    ] {
        let answer = client.update_service(update_of(&service, wanted)).await.expect("updated");
        service = answer.into_inner().service.expect("a service");
        assert_eq!(job_state(&service), expect, "{case}");
    }
}

#[tokio::test]
async fn a_port_on_a_loopback_address_conflicts_like_an_ingress_port() {
    let (store, mut client) = cluster().await;
    let network =
        NetworkSpec { annotations: annotations("ingress"), ingress: true, ..Default::default() };
    let network = Network { id: "ingress".into(), spec: Some(network), ..Default::default() };
    store.update(|tx| tx.create(network)).await.expect("written");
    let service = |name: &str, label: &str, public: Option<u32>| {
        let ports = public.map(|number| port(number, PublishMode::Ingress));
        let mut spec = with_ports(name, ports.into_iter().collect());
        let labels = &mut spec.annotations.get_or_insert_default().labels;
        labels.extend((!label.is_empty()).then(|| ("swarm.loopback".to_owned(), label.to_owned())));
        spec
    };
    create(&mut client, service("first", "127.0.0.1:81:80", Some(82))).await.expect("created");
    for (label, public, expected) in [
        ("127.0.0.2:81:80", None, "port '81' is already in use by service 'first'"),
        ("[::1]:82:80", None, "port '82' is already in use by service 'first'"),
        ("", Some(81), "port '81' is already in use by service 'first'"),
        ("127.0.0.1:83:80", Some(83), "on all addresses too"),
        ("0.0.0.0:83:80", None, "label swarm.loopback: expected ports on loopback addresses"),
    ] {
        let refusal = create(&mut client, service("second", label, public)).await.expect_err(label);
        assert!(refusal.message().contains(expected), "{refusal}");
    }
}
