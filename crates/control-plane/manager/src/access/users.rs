//! The gRPC service `Users`, which changes users and issues their certificates. It runs on the leader.

use std::time::SystemTime;

use swarm_access::users::{self, State, USERS_MAX};
use swarm_access::{Address, Grant, InvalidSetting, Lifetime, Role, UserName};
use swarm_ca::{CaError, RootCa, RootDigest};
use swarm_dispatcher::authorizer;
use swarm_proto::users::{
    AddRequest, Credentials, Done, RenewRequest, UpdateRequest, User, UserRequest, users_server,
};
use swarm_store::{Confinement, Store, Tables, Transaction};
use tonic::{Request, Response, Status};

use crate::failure::Failure;

/// Answers the calls of the gRPC service `Users`.
#[derive(Clone)]
pub(crate) struct Users {
    pub(crate) store: Store,
}

impl Users {
    /// Runs a manager's request as one transaction.
    async fn change<T, R>(
        &self,
        request: Request<T>,
        change: impl FnOnce(&mut Transaction<'_>, T) -> Result<R, Failure>,
    ) -> Result<Response<R>, Status> {
        authorizer(&self.store.view())?.require_caller(&request, &[swarm_ca::Role::Manager])?;
        let changed = self.store.update_for_client(|it| change(it, request.into_inner()));
        Ok(Response::new(changed.await?))
    }
}

#[swarm_base::boxed]
impl users_server::Users for Users {
    async fn add(&self, request: Request<AddRequest>) -> Result<Response<Credentials>, Status> {
        self.change(request, add).await
    }

    async fn renew(&self, request: Request<RenewRequest>) -> Result<Response<Credentials>, Status> {
        self.change(request, renew).await
    }

    async fn update(&self, request: Request<UpdateRequest>) -> Result<Response<Done>, Status> {
        self.change(request, |transaction, UpdateRequest { name, role, grant }| {
            let old = find(transaction.tables(), &name)?;
            let user = with_rights(old.clone(), role, grant)?;
            keep_confined(transaction, &old)?;
            put(transaction, user).map(|()| Done {})
        })
        .await
    }

    async fn resume(&self, request: Request<UserRequest>) -> Result<Response<Done>, Status> {
        self.change(request, resume).await
    }

    async fn remove(&self, request: Request<UserRequest>) -> Result<Response<Done>, Status> {
        self.change(request, |transaction, UserRequest { name }| {
            let user = find(transaction.tables(), &name)?;
            keep_confined(transaction, &user)?;
            transaction.write(users::remove(&name))?;
            Ok(Done {})
        })
        .await
    }
}

fn add(transaction: &mut Transaction<'_>, request: AddRequest) -> Result<Credentials, Failure> {
    let name = request.name.parse::<UserName>().map_err(invalid)?.to_string();
    if users::get(transaction.tables(), &name).is_some() {
        let message = format!(
            "user {name} already exists; \"swarm user renew {name}\" issues new credentials, and \"swarm user update {name}\" \
             changes the role"
        );
        return Err(Status::already_exists(message).into());
    }
    if users::all(transaction.tables()).len() >= USERS_MAX {
        let message = format!("a swarm can have at most {USERS_MAX} users");
        return Err(Status::failed_precondition(message).into());
    }
    let user = User { name, lifetime: Lifetime::DEFAULT.seconds(), ..User::default() };
    let user = with_rights(user, request.role, request.grant)?;
    issue(transaction, user, &request.address, request.lifetime, &request.signing_request)
}

fn renew(transaction: &mut Transaction<'_>, request: RenewRequest) -> Result<Credentials, Failure> {
    let user = find(transaction.tables(), &request.name)?;
    issue(transaction, user, &request.address, request.lifetime, &request.signing_request)
}

fn resume(transaction: &mut Transaction<'_>, request: UserRequest) -> Result<Done, Failure> {
    let user = User { is_suspended: false, ..find(transaction.tables(), &request.name)? };
    if let State::Expired | State::Rotated =
        State::of(&user, transaction.tables(), transaction.now())
    {
        let name = user.name;
        let message = format!(
            "the credentials of {name} have ended; \"swarm user renew {name}\" issues new ones"
        );
        return Err(Status::failed_precondition(message).into());
    }
    put(transaction, user).map(|()| Done {})
}

fn with_rights(
    user: User,
    role: String,
    grant: Option<swarm_proto::users::Grant>,
) -> Result<User, Status> {
    let parsed = role.parse::<Role>().map_err(invalid)?;
    Grant::parse(parsed, &grant.clone().unwrap_or_default()).map_err(invalid)?;
    Ok(User { role, grant, ..user })
}

/// Gives a user a new certificate. An empty address and a lifetime of zero stay as they are.
fn issue(
    transaction: &mut Transaction<'_>,
    user: User,
    address: &str,
    lifetime: u64,
    signing_request: &[u8],
) -> Result<Credentials, Failure> {
    let address = if address.is_empty() { &user.address } else { address };
    let address = address.parse::<Address>().map_err(invalid)?.to_string();
    let lifetime = if lifetime == 0 { user.lifetime } else { lifetime };
    let lifetime = Lifetime::from_seconds(lifetime).map_err(invalid)?.seconds();
    let now = transaction.now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let user = User { address, lifetime, expires_at: now.as_secs() + lifetime, ..user };

    let stored = transaction.cluster().and_then(|cluster| cluster.root_ca.clone());
    let stored =
        stored.ok_or_else(|| Status::unavailable("the cluster has not been set up yet"))?;
    let root = RootCa::from_cluster(&stored).map_err(unsigned)?;
    let (certificate, claim) =
        swarm_ca::users::issue(&root, signing_request, &user.name, users::expiry(&user))
            .map_err(unsigned)?;
    // During a rotation the new root signs, and the user must trust the managers before and after its end.
    let next = stored.root_rotation.map(|rotation| rotation.ca_cert);
    let root_digest = RootDigest::of(next.as_ref().unwrap_or(&stored.ca_cert)).to_hex();
    let roots = [stored.ca_cert, next.unwrap_or_default()].join(&b'\n');

    let user = User { fingerprint: claim.fingerprint, root_digest, is_suspended: false, ..user };
    put(transaction, user.clone())?;
    Ok(Credentials { user: Some(user), certificate, roots })
}

fn put(transaction: &mut Transaction<'_>, user: User) -> Result<(), Failure> {
    let writes = users::put(transaction.tables(), [user]);
    Ok(writes.into_iter().try_for_each(|write| transaction.write(write))?)
}

fn keep_confined(transaction: &mut Transaction<'_>, user: &User) -> Result<(), Failure> {
    let writes = Confinement::preserve(transaction.tables(), user);
    Ok(writes.into_iter().try_for_each(|write| transaction.write(write))?)
}

fn find(tables: &Tables, name: &str) -> Result<User, Status> {
    users::get(tables, name).ok_or_else(|| Status::not_found(format!("user {name} not found")))
}

fn invalid(error: InvalidSetting) -> Status {
    Status::invalid_argument(error.to_string())
}

fn unsigned(error: CaError) -> Status {
    match error {
        CaError::NoSigner => Status::failed_precondition(
            "users need a swarm that has the key of its root CA, and this one has an external CA",
        ),
        CaError::InvalidSigningRequest(_) => Status::invalid_argument(error.to_string()),
        _ => Status::internal(error.to_string()),
    }
}
