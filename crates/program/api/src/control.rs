//! Access to the cluster's objects: a control client, its deadline, and the lookup by ID, name or ID prefix.
//!
//! Mirrors moby's `daemon/cluster/helpers.go`: an exact ID takes precedence over a name, and a name over a prefix.

use std::future::Future;
use std::time::Duration;

use http::uri::PathAndQuery;
use prost::Message;
use swarm_access::Routine;
use swarm_proto::Channel;
use swarm_proto::codec::LeanCodec;
use swarm_proto::endpoints::endpoints_client::EndpointsClient;
use swarm_proto::id::ID_LENGTH;
use swarm_proto::images::images_client::ImagesClient;
use swarm_proto::v1;
use swarm_proto::v1::control_client::ControlClient;
use swarm_proto::v1::logs_client::LogsClient;
use tonic::client::Grpc;
use tonic::{Request, Response, Status};
use tower::ServiceExt as _;

use crate::error::{ApiError, Class};
use crate::state::ApiState;

/// Moby's timeout for a call to the cluster. Without a quorum, a call would never end by itself.
const CALL_TIMEOUT: Duration = Duration::from_secs(20);
/// Lists of whole clusters exceed gRPC's default of 4 MiB: 100,000 tasks take 25 MB. There is still a limit, although
/// the response comes from this process or from a manager that is fully trusted.
pub(crate) const MESSAGE_BYTES_MAX: usize = 512 << 20;

/// A client of the control service with a deadline on every call.
#[derive(Clone)]
pub(crate) struct Control(Channel);

impl Control {
    fn client(&self) -> ControlClient<Channel> {
        ControlClient::new(self.0.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Calls a method by its path, for a caller that decodes only a part of the answer.
    pub(crate) async fn call<Answer: Message + Default + 'static>(
        &self,
        path: &'static str,
        request: impl Message + 'static,
    ) -> Result<Answer, ApiError> {
        let mut grpc = Grpc::new(self.0.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let path = PathAndQuery::from_static(path);
        with_timeout(async {
            grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
            grpc.unary(Request::new(request), path, LeanCodec::default()).await
        })
        .await
    }
}

impl ApiState {
    /// The cluster's channel, for the calls that an examination of the swarm makes too.
    pub(crate) fn channel(&self) -> Result<Channel, ApiError> {
        let channel = self.cluster.control()?;
        let mark = |mut request: http::Request<tonic::body::Body>| {
            request.extensions_mut().insert(Routine);
            request
        };
        Ok(if self.is_routine { Channel::new(channel.map_request(mark)) } else { channel })
    }

    pub(crate) fn control(&self) -> Result<Control, ApiError> {
        let channel = self.last_state.clone().map_or_else(|| self.channel(), Ok)?;
        Ok(Control(channel))
    }

    pub(crate) fn endpoints(&self) -> Result<EndpointsClient<Channel>, ApiError> {
        let client = EndpointsClient::new(self.cluster.control()?);
        Ok(client.max_decoding_message_size(MESSAGE_BYTES_MAX))
    }

    pub(crate) fn images(&self) -> Result<ImagesClient<Channel>, ApiError> {
        Ok(ImagesClient::new(self.cluster.control()?))
    }

    pub(crate) fn logs(&self) -> Result<LogsClient<Channel>, ApiError> {
        Ok(LogsClient::new(self.cluster.control()?))
    }
}

pub(crate) async fn with_timeout<T>(
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, ApiError> {
    match tokio::time::timeout(CALL_TIMEOUT, call).await {
        Ok(answer) => Ok(answer?.into_inner()),
        Err(_) => Err(Status::deadline_exceeded("context deadline exceeded").into()),
    }
}

macro_rules! calls {
    ($($name:ident: $request:ident -> $response:ident;)*) => {
        impl Control { $(
            pub(crate) async fn $name(&self, request: v1::$request) -> Result<v1::$response, ApiError> {
                with_timeout(self.client().$name(request)).await
            }
        )* }
    };
}

calls! {
    get_node: GetNodeRequest -> GetNodeResponse;
    list_nodes: ListNodesRequest -> ListNodesResponse;
    update_node: UpdateNodeRequest -> UpdateNodeResponse;
    remove_node: RemoveNodeRequest -> RemoveNodeResponse;
    get_task: GetTaskRequest -> GetTaskResponse;
    list_tasks: ListTasksRequest -> ListTasksResponse;
    get_service: GetServiceRequest -> GetServiceResponse;
    list_services: ListServicesRequest -> ListServicesResponse;
    create_service: CreateServiceRequest -> CreateServiceResponse;
    update_service: UpdateServiceRequest -> UpdateServiceResponse;
    remove_service: RemoveServiceRequest -> RemoveServiceResponse;
    list_service_statuses: ListServiceStatusesRequest -> ListServiceStatusesResponse;
    get_network: GetNetworkRequest -> GetNetworkResponse;
    list_networks: ListNetworksRequest -> ListNetworksResponse;
    create_network: CreateNetworkRequest -> CreateNetworkResponse;
    remove_network: RemoveNetworkRequest -> RemoveNetworkResponse;
    list_clusters: ListClustersRequest -> ListClustersResponse;
    update_cluster: UpdateClusterRequest -> UpdateClusterResponse;
    get_secret: GetSecretRequest -> GetSecretResponse;
    list_secrets: ListSecretsRequest -> ListSecretsResponse;
    create_secret: CreateSecretRequest -> CreateSecretResponse;
    update_secret: UpdateSecretRequest -> UpdateSecretResponse;
    remove_secret: RemoveSecretRequest -> RemoveSecretResponse;
    get_config: GetConfigRequest -> GetConfigResponse;
    list_configs: ListConfigsRequest -> ListConfigsResponse;
    create_config: CreateConfigRequest -> CreateConfigResponse;
    update_config: UpdateConfigRequest -> UpdateConfigResponse;
    remove_config: RemoveConfigRequest -> RemoveConfigResponse;
    get_volume: GetVolumeRequest -> GetVolumeResponse;
    list_volumes: ListVolumesRequest -> ListVolumesResponse;
    create_volume: CreateVolumeRequest -> CreateVolumeResponse;
    update_volume: UpdateVolumeRequest -> UpdateVolumeResponse;
    remove_volume: RemoveVolumeRequest -> RemoveVolumeResponse;
}

macro_rules! finders {
    ($($find:ident: $word:literal $object:ident by $get:ident($get_request:ident { $id:ident }).$one:ident,
       $list:ident($list_request:ident, $filters:path).$many:ident;)*) => {
        #[expect(clippy::needless_update, reason = "some of these requests have more fields")]
        impl Control { $(
            pub(crate) async fn $find(&self, input: &str) -> Result<v1::$object, ApiError> {
                let request = v1::$get_request { $id: input.to_owned(), ..Default::default() };
                use $filters as Filters;
                let names = Filters { names: vec![input.to_owned()], ..Default::default() };
                let prefixes = Filters { id_prefixes: vec![input.to_owned()], ..Default::default() };
                let list = |filters| self.$list(v1::$list_request { filters: Some(filters), ..Default::default() });
                // Each call costs a round trip between managers, and a list reads a whole table. So the list runs at
                // the same time only if it is likely to be needed.
                let early_list = async { if input.len() == ID_LENGTH { None } else { Some(list(names.clone()).await) } };
                let (by_id, by_name) = tokio::join!(self.$get(request), early_list);
                if let Some(object) = unless_absent(by_id)?.and_then(|r| r.$one) {
                    return Ok(object);
                }
                let mut found = match by_name {
                    Some(listed) => listed?.$many,
                    None => list(names).await?.$many,
                };
                if found.is_empty() {
                    found = list(prefixes).await?.$many;
                }
                single($word, input, found)
            }
        )* }
    };
}

finders! {
    find_node: "node" Node by get_node(GetNodeRequest { node_id }).node,
        list_nodes(ListNodesRequest, v1::list_nodes_request::Filters).nodes;
    find_service: "service" Service by get_service(GetServiceRequest { service_id }).service,
        list_services(ListServicesRequest, v1::list_services_request::Filters).services;
    find_task: "task" Task by get_task(GetTaskRequest { task_id }).task,
        list_tasks(ListTasksRequest, v1::list_tasks_request::Filters).tasks;
    find_network: "network" Network by get_network(GetNetworkRequest { network_id }).network,
        list_networks(ListNetworksRequest, v1::list_networks_request::Filters).networks;
    find_secret: "secret" Secret by get_secret(GetSecretRequest { secret_id }).secret,
        list_secrets(ListSecretsRequest, v1::list_secrets_request::Filters).secrets;
    find_config: "config" Config by get_config(GetConfigRequest { config_id }).config,
        list_configs(ListConfigsRequest, v1::list_configs_request::Filters).configs;
    find_volume: "volume" Volume by get_volume(GetVolumeRequest { volume_id }).volume,
        list_volumes(ListVolumesRequest, v1::list_volumes_request::Filters).volumes;
}

impl Control {
    /// The swarm's only cluster object.
    pub(crate) async fn cluster(&self) -> Result<v1::Cluster, ApiError> {
        let clusters = self.list_clusters(v1::ListClustersRequest::default()).await?.clusters;
        clusters.into_iter().next().ok_or_else(crate::cluster::refusal::no_swarm)
    }

    /// The leader's node.
    pub(crate) async fn leader(&self) -> Result<Option<v1::Node>, ApiError> {
        let roles = vec![v1::NodeRole::Manager.into()];
        let filters = v1::list_nodes_request::Filters { roles, ..Default::default() };
        let request = v1::ListNodesRequest { filters: Some(filters), without_certificates: true };
        let managers = self.list_nodes(request).await?.nodes;
        let leads = |node: &v1::Node| node.manager_status.as_ref().is_some_and(|it| it.leader);
        Ok(managers.into_iter().find(leads))
    }
}

/// The object that was found by ID, if any. Only "not found" means that the input may be a name: if the leader is lost
/// between two calls, an existing object must not seem to be missing.
fn unless_absent<T>(answer: Result<T, ApiError>) -> Result<Option<T>, ApiError> {
    match answer {
        Ok(found) => Ok(Some(found)),
        Err(error) if matches!(error.class, Class::NotFound | Class::InvalidParameter) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns the only match, or Docker's error.
pub(crate) fn single<T>(word: &str, input: &str, mut found: Vec<T>) -> Result<T, ApiError> {
    match (found.pop(), found.len() + 1) {
        (None, _) => Err(ApiError::not_found(format!("{word} {input} not found"))),
        (Some(object), 1) => Ok(object),
        (Some(_), n) => {
            Err(ApiError::invalid(format!("{word} {input} is ambiguous ({n} matches found)")))
        }
    }
}

/// Returns a field that the control service always sets; its absence is an error of the peer.
pub(crate) fn expected<T>(field: Option<T>, name: &str) -> Result<T, ApiError> {
    field.ok_or_else(|| ApiError::system(format!("the manager's response has no {name}")))
}

pub(crate) fn version(index: u64) -> Option<v1::Version> {
    Some(v1::Version { index })
}

/// Awaits a call that only our own, recent leaders know.
pub(crate) async fn on_leader<T>(
    call: impl Future<Output = Result<tonic::Response<T>, Status>>,
) -> Result<T, ApiError> {
    with_timeout(async { call.await.map_err(explain_older_leader) }).await
}

/// Like [`on_leader`], without a timeout.
pub(crate) async fn on_leader_patiently<T>(
    call: impl Future<Output = Result<tonic::Response<T>, Status>>,
) -> Result<T, ApiError> {
    Ok(call.await.map_err(explain_older_leader)?.into_inner())
}

fn explain_older_leader(status: Status) -> Status {
    match status.code() {
        tonic::Code::Unimplemented => Status::unimplemented(
            "the swarm's leader is a Docker Engine or an older version; restart or demote that manager, so that \
             another one leads",
        ),
        _ => status,
    }
}
