//! Configs and secrets with new data.

use swarm_orchestrator::options::STACK_LABEL;
use swarm_orchestrator::versions::Versions;
use swarm_store::Change;

use super::*;

/// A cluster whose only control loop is the one for old versions.
struct Lab {
    store: Store,
    client: ControlClient<Channel>,
    /// The stack of all objects.
    stack: Option<&'static str>,
}

impl Lab {
    async fn new(stack: Option<&'static str>) -> Self {
        let (store, client) = cluster().await;
        tokio::spawn(crate::control_driver::run(
            store.clone(),
            vec![Box::new(Versions::default())],
        ));
        Self { store, client, stack }
    }

    fn named(&self, name: &str) -> Option<Annotations> {
        let labels = self.stack.map(|stack| (STACK_LABEL.to_owned(), stack.to_owned()));
        Some(Annotations {
            name: name.into(),
            labels: labels.into_iter().collect(),
            indices: Vec::new(),
        })
    }

    fn config(&self, name: &str) -> Config {
        Config::clone(self.store.view().by_name::<Config>(name).expect("a config"))
    }

    fn service(&self, name: &str) -> Service {
        Service::clone(self.store.view().by_name::<Service>(name).expect("a service"))
    }

    async fn update_config(&mut self, old: &Config, name: &str, data: &str) -> Result<(), Status> {
        let spec =
            ConfigSpec { annotations: self.named(name), data: data.into(), templating: None };
        let request = UpdateConfigRequest {
            config_id: old.id.clone(),
            config_version: Some(Version { index: old.version() }),
            spec: Some(spec),
        };
        self.client.update_config(request).await.map(drop)
    }

    /// Creates or updates a config, as `docker stack deploy` does.
    async fn put_config(&mut self, name: &str, data: &str) {
        if let Some(old) = self.store.view().by_name::<Config>(name) {
            return self.update_config(old, name, data).await.expect("updated");
        }
        let spec =
            ConfigSpec { annotations: self.named(name), data: data.into(), templating: None };
        self.client.create_config(CreateConfigRequest { spec: Some(spec) }).await.expect("created");
    }

    /// A specification with the newest versions of these configs.
    fn spec(&self, name: &str, image: &str, configs: &[&str]) -> ServiceSpec {
        let mut spec = ServiceSpec { annotations: self.named(name), ..spec(name) };
        let reference = |name: &&str| ConfigReference {
            config_id: self.config(name).id,
            config_name: (*name).into(),
            target: Some(config_reference::Target::File(FileTarget {
                name: (*name).into(),
                ..Default::default()
            })),
        };
        container(&mut spec).configs = configs.iter().map(reference).collect();
        container(&mut spec).image = image.into();
        spec
    }

    async fn put_service(&mut self, spec: ServiceSpec) {
        let name = spec.annotations.clone().unwrap_or_default().name;
        match self.store.view().by_name::<Service>(&name) {
            Some(old) => {
                drop(self.client.update_service(update_of(old, spec)).await.expect("updated"))
            }
            None => drop(create(&mut self.client, spec).await.expect("created")),
        }
    }

    /// Deploys the service "web" with the configs "a" and "b".
    async fn deploy(&mut self, image: &str, a: &str, b: &str) {
        self.put_config("a", a).await;
        self.put_config("b", b).await;
        self.put_service(self.spec("web", image, &["a", "b"])).await;
    }

    async fn roll_back(&mut self) {
        let service = self.service("web");
        let update = update_of(&service, service.spec.clone().expect("a spec"));
        let request = UpdateServiceRequest { rollback: Rollback::Previous.into(), ..update };
        self.client.update_service(request).await.expect("rolled back");
    }

    /// The image and the configs' data in the current and in the previous specification of "web".
    fn contents(&self) -> [String; 2] {
        let service = self.service("web");
        let tables = self.store.view();
        let data = |it: &ConfigReference| {
            let spec = tables.get::<Config>(&it.config_id).and_then(|it| it.spec.clone());
            format!(" {}", String::from_utf8_lossy(&spec.expect("exists").data))
        };
        let text = |mut spec: ServiceSpec| {
            let container = container(&mut spec);
            container.image.clone() + &container.configs.iter().map(data).collect::<String>()
        };
        [service.spec, service.previous_spec].map(|spec| spec.map_or_default(text))
    }

    /// The stored configs, once the control loop has seen everything.
    async fn stored(&self) -> usize {
        self.store.settled(self.store.view().version()).await;
        self.store.view().len::<Config>()
    }
}

#[tokio::test]
async fn one_rollback_undoes_a_whole_deployment() {
    let mut lab = Lab::new(Some("app")).await;
    for (image, a, b, expect, stored) in [
        ("one", "a1", "b1", ["one a1 b1", ""], 2),
        ("one", "a1", "b1", ["one a1 b1", ""], 2),
        ("one", "a2", "b1", ["one a2 b1", "one a1 b1"], 3),
        ("one", "a2", "b1", ["one a2 b1", "one a1 b1"], 3),
        ("one", "a2", "b2", ["one a2 b2", "one a2 b1"], 3),
        ("two", "a2", "b2", ["two a2 b2", "one a2 b2"], 2),
        ("three", "a3", "b3", ["three a3 b3", "two a2 b2"], 4),
    ] {
        lab.deploy(image, a, b).await;
        assert_eq!((lab.contents(), lab.stored().await), (expect.map(str::to_owned), stored));
    }
    let listed = lab.client.list_configs(ListConfigsRequest::default()).await.expect("listed");
    assert_eq!(listed.into_inner().configs.len(), 2);
    lab.roll_back().await;
    assert_eq!(lab.contents(), ["two a2 b2", "three a3 b3"]);

    // `docker service update` keeps the old versions, and they count as the config's use.
    let mut spec = lab.service("web").spec.expect("a spec");
    container(&mut spec).image = "four".into();
    lab.put_service(spec).await;
    assert_eq!(lab.contents(), ["four a2 b2", "two a2 b2"]);
    let remove = RemoveConfigRequest { config_id: lab.config("a").id };
    refused(
        lab.client.remove_config(remove).await,
        "InvalidArgument desc = config 'a' is in use by the following service: web",
    );
    let remove = RemoveServiceRequest { service_id: lab.service("web").id };
    lab.client.remove_service(remove).await.expect("removed");
    assert_eq!(lab.stored().await, 2);
}

#[tokio::test]
async fn each_change_through_the_api_is_an_update() {
    for stack in [None, Some("app")] {
        let mut lab = Lab::new(stack).await;
        lab.deploy("one", "a1", "b1").await;
        lab.put_config("a", "a2").await;
        let old = lab.config("a");
        let stale = lab.spec("web", "one", &["a", "b"]);
        let mut watch = lab.store.watch(&[swarm_store::Kind::Config]);
        lab.put_config("a", "a3").await;
        assert_eq!(lab.contents(), ["one a3 b1", "one a2 b1"]);
        let commit = watch.next().await;
        assert!(
            matches!(&commit.changes[0], Change::Config(it) if it.old.is_some()),
            "renamed first"
        );

        // A client with the old ID undoes nothing.
        lab.put_service(stale.clone()).await;
        assert_eq!(lab.contents(), ["one a3 b1", "one a2 b1"]);
        lab.put_service(ServiceSpec { annotations: annotations("other"), ..stale }).await;
        assert_eq!(
            lab.service("other").spec.and_then(|it| it.task),
            lab.service("web").spec.and_then(|it| it.task)
        );
        let id = &old.id;
        refused(
            lab.update_config(&old, "a", "x").await,
            &format!(
                "FailedPrecondition desc = config {id} is an old version of a: update it by its name"
            ),
        );

        let newest = lab.config("a");
        lab.put_config("a", "").await;
        assert_eq!(
            (lab.config("a").id, lab.contents()[0].as_str()),
            (newest.id.clone(), "one a3 b1")
        );
        let error = lab.update_config(&newest, "a", "x").await.expect_err("refused");
        assert!(error.message().contains("update out of sequence"));
        let newest = lab.config("a");
        refused(
            lab.update_config(&newest, "a", &"x".repeat(1000 << 10)).await,
            "InvalidArgument desc = config data must be larger than 0 and less than 1024000 bytes",
        );
        refused(
            lab.update_config(&newest, "c", "x").await,
            "InvalidArgument desc = only updates to Labels are allowed",
        );
        let spec =
            ConfigSpec { annotations: annotations("a~x"), data: "x".into(), templating: None };
        let error = lab.client.create_config(CreateConfigRequest { spec: Some(spec) }).await;
        assert!(error.expect_err("refused").message().starts_with("invalid name"));
    }
}

#[tokio::test]
async fn an_old_version_stays_until_its_tasks_have_ended() {
    let mut lab = Lab::new(None).await;
    lab.deploy("one", "a1", "b1").await;
    let spec = lab.service("web").spec.and_then(|spec| spec.task);
    let task = Task { id: "task".into(), spec, ..Task::default() };
    lab.store.update(|tx| tx.create(task)).await.expect("written");
    for data in ["a2", "a3", "a4"] {
        lab.put_config("a", data).await;
    }
    assert_eq!(lab.stored().await, 4);
    let ended = lab.store.update(|tx| {
        let status = Some(TaskStatus { state: TaskState::Shutdown.into(), ..Default::default() });
        tx.update(Task { status, ..Task::clone(tx.get::<Task>("task").expect("exists")) })
    });
    ended.await.expect("written");
    assert_eq!(lab.stored().await, 3);
}

#[tokio::test]
async fn services_that_do_not_fit_into_the_transaction_follow() {
    let mut lab = Lab::new(None).await;
    lab.put_config("a", &"1".repeat(999 << 10)).await;
    for number in 0..600 {
        let mut spec = lab.spec(&format!("s{number}"), "one", &["a"]);
        container(&mut spec).args = vec!["x".repeat(4000)];
        lab.put_service(spec).await;
    }
    let old = lab.config("a").id;
    lab.put_config("a", &"2".repeat(999 << 10)).await;
    let new = lab.config("a").id;
    for service in lab.store.view().iter::<Service>() {
        let id = |spec: &Option<ServiceSpec>| {
            container(&mut spec.clone().expect("a spec")).configs[0].config_id.clone()
        };
        assert_eq!([&id(&service.spec), &id(&service.previous_spec)], [&new, &old]);
    }
    let spec = lab.service("s0").spec.expect("a spec");
    let rollback = Rollback::Previous.into();
    let request = UpdateServiceRequest { rollback, ..update_of(&lab.service("s0"), spec.clone()) };
    lab.client.update_service(request).await.expect("rolled back");
    assert_eq!(lab.stored().await, 2);
    assert_eq!(lab.service("s0").previous_spec, Some(spec), "a rollback stays");
}
