//! Authorizes gRPC calls: compares the role and organization in the peer's certificate with what a method requires.
//!
//! Mirrors SwarmKit's `ca/auth.go`, error messages included, and `ca/forward.go`: a manager that forwards a call to the
//! leader names the original caller in the metadata, and is trusted because it is a manager.

use std::sync::Arc;
use std::time::Duration;

use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Extensions, Request, Status};

use swarm_ca::{Identity, PeerIdentity, Role};

const FORWARDED: &str = "forwarded_cert";
/// Node ID, role and organization of the caller.
const CALLER: [&str; 3] = ["forwarded_cert_cn", "forwarded_cert_ou", "forwarded_cert_org"];
/// The same for a caller whose certificate has expired. SwarmKit has no such keys: its managers see a caller without a
/// certificate.
const EXPIRED_CALLER: [&str; 3] =
    ["forwarded_expired_cert_cn", "forwarded_expired_cert_ou", "forwarded_expired_cert_org"];
const FORWARDED_ADDRESS: &str = "remote_addr";
/// The round trip between the caller and the forwarding manager. SwarmKit has no such key.
const FORWARDED_ROUND_TRIP: &str = "forwarded_round_trip_ms";

/// Checks that the peer has one of the roles in this organization. Use an [`Authorizer`] for a cluster whose nodes can
/// be removed, and for calls that managers forward.
pub fn require<T>(
    request: &Request<T>,
    roles: &[Role],
    organization: &str,
) -> Result<Identity, Status> {
    Authorizer::new(organization).require(request, roles)
}

/// What the cluster has decided about a node since it issued the node's certificate, which stays genuine until it
/// expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// The node still has the role in its certificate.
    AsCertified,
    /// The node is not a manager: it was demoted, or the cluster does not know it. If it has a manager's certificate,
    /// it may do only what workers may do.
    NoManager,
    /// The node was removed from the cluster.
    Removed,
}

/// The authorization rules of one cluster.
#[derive(Clone)]
pub struct Authorizer {
    organization: String,
    standing: Arc<dyn Fn(&str) -> Admission + Send + Sync>,
    admits_expired: bool,
}

impl Authorizer {
    /// Admits nodes of the organization (the cluster's ID).
    pub fn new(organization: impl Into<String>) -> Self {
        let organization = organization.into();
        Self { organization, standing: Arc::new(|_| Admission::AsCertified), admits_expired: false }
    }

    /// Also admits nodes whose certificate expired a while ago. Use this only for the calls that they need to get a new
    /// one, and only where removed nodes are refused by other means, since the cluster does not remember removed nodes
    /// for ever.
    #[must_use]
    pub fn admitting_expired(self) -> Self {
        Self { admits_expired: true, ..self }
    }

    /// Uses this function to look up the current status of a node by its ID.
    #[must_use]
    pub fn judging_by(self, standing: impl Fn(&str) -> Admission + Send + Sync + 'static) -> Self {
        Self { standing: Arc::new(standing), ..self }
    }

    /// Returns the peer's identity, if it has one of the roles.
    pub fn require<T>(&self, request: &Request<T>, roles: &[Role]) -> Result<Identity, Status> {
        self.direct(request.extensions(), roles)
    }

    /// Returns the caller's identity: the peer, or the node for which a manager forwards the call.
    pub fn require_caller<T>(
        &self,
        request: &Request<T>,
        roles: &[Role],
    ) -> Result<Identity, Status> {
        match ForwardedCaller::of(request.metadata()) {
            None => self
                .direct(request.extensions(), roles)
                .map_err(|e| denied_by("unauthorized peer role", &e)),
            Some(forwarded) => {
                self.forwarder(request.extensions(), &forwarded)
                    .map_err(|e| denied_by("unauthorized forwarder role", &e))?;
                self.forwarded(forwarded, roles)
            }
        }
    }

    fn direct(&self, extensions: &Extensions, roles: &[Role]) -> Result<Identity, Status> {
        let (identity, standing) = self.certified(extensions, roles)?;
        refuse_former_manager(&identity, standing, roles)?;
        Ok(identity)
    }

    /// Checks the manager that forwards a call, which is trusted to name another caller. A demoted manager may still
    /// forward its own calls: it has to learn that it was demoted, and needs a new certificate.
    fn forwarder(&self, extensions: &Extensions, caller: &ForwardedCaller) -> Result<(), Status> {
        let roles = &[Role::Manager];
        let (identity, standing) = self.certified(extensions, roles)?;
        let caller = caller.identity.as_ref().or(caller.expired.as_ref());
        if caller.is_some_and(|caller| caller.node_id == identity.node_id) {
            return Ok(());
        }
        refuse_former_manager(&identity, standing, roles)
    }

    /// The peer's identity from its certificate, and its current status.
    fn certified(
        &self,
        extensions: &Extensions,
        roles: &[Role],
    ) -> Result<(Identity, Admission), Status> {
        let identity = extensions
            .get::<PeerIdentity>()
            .and_then(|peer| {
                let expired = peer.expired.as_ref().filter(|_| self.admits_expired);
                peer.identity.as_ref().or(expired).cloned()
            })
            .ok_or_else(|| {
                let expired =
                    extensions.get::<PeerIdentity>().and_then(|peer| peer.expired.as_ref());
                self.refuse_expired(expired).unwrap_or_else(|| {
                    Status::permission_denied("no client certificates in request")
                })
            })?;
        if !roles.contains(&identity.role) {
            return Err(denied(format!("remote certificate not part of OUs: {}", list(roles))));
        }
        let standing = self.standing(&identity)?;
        if identity.organization != self.organization {
            return Err(denied(format!(
                "remote certificate not part of organization: {}",
                self.organization
            )));
        }
        Ok((identity, standing))
    }

    /// The refusal for a node whose certificate has expired. A node that was removed has to learn that: it cannot renew
    /// the certificate.
    fn refuse_expired(&self, expired: Option<&Identity>) -> Option<Status> {
        let expired = expired?;
        let message = format!("the certificate of node {} has expired", expired.node_id);
        Some(self.standing(expired).err().unwrap_or_else(|| denied(message)))
    }

    fn standing(&self, identity: &Identity) -> Result<Admission, Status> {
        match (self.standing)(&identity.node_id) {
            Admission::Removed => {
                Err(denied(format!("node {} was removed from swarm", identity.node_id)))
            }
            standing => Ok(standing),
        }
    }

    fn forwarded(&self, caller: ForwardedCaller, roles: &[Role]) -> Result<Identity, Status> {
        let identity = match (caller.identity, caller.expired) {
            (Some(identity), _) => identity,
            (None, Some(expired)) if self.admits_expired => expired,
            (None, expired) => {
                let unknown = || denied("missing information in forwarded request".to_owned());
                return Err(self.refuse_expired(expired.as_ref()).unwrap_or_else(unknown));
            }
        };
        if !roles.contains(&identity.role) {
            return Err(denied(format!("unauthorized forwarded role, expecting: {}", list(roles))));
        }
        if identity.organization != self.organization {
            return Err(denied(format!("organization mismatch, expecting: {}", self.organization)));
        }
        // The manager that forwarded the call may not know it yet.
        let standing = self.standing(&identity)?;
        refuse_former_manager(&identity, standing, roles)?;
        Ok(identity)
    }
}

fn refuse_former_manager(
    identity: &Identity,
    standing: Admission,
    roles: &[Role],
) -> Result<(), Status> {
    if standing == Admission::NoManager && !roles.contains(&Role::Worker) {
        return Err(denied(format!("node {} is not a manager of this swarm", identity.node_id)));
    }
    Ok(())
}

/// What a manager reports about the node for which it forwards a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForwardedCaller {
    /// The original caller; `None` for one without a certificate, and for incomplete information.
    pub identity: Option<Identity>,
    /// The original caller, if its certificate expired a while ago.
    pub expired: Option<Identity>,
    /// The address of the original caller.
    pub remote_addr: Option<String>,
    /// The round trip between the original caller and the forwarding manager; zero if that manager does not say.
    pub round_trip: Duration,
}

impl ForwardedCaller {
    /// Reads the metadata of a call; `None` for a call that was not forwarded.
    pub fn of(metadata: &MetadataMap) -> Option<Self> {
        let text = |key: &str| {
            metadata.get(key).and_then(|value| value.to_str().ok()).filter(|v| !v.is_empty())
        };
        if text(FORWARDED) != Some("true") {
            return None;
        }
        let identity = |[node_id, role, organization]: [&str; 3]| {
            Some(Identity {
                node_id: text(node_id)?.to_owned(),
                role: metadata
                    .get_all(role)
                    .iter()
                    .find_map(|ou| Role::from_ou(ou.to_str().ok()?))?,
                organization: text(organization)?.to_owned(),
            })
        };
        let round_trip_ms = text(FORWARDED_ROUND_TRIP).and_then(|ms| ms.parse::<u32>().ok());
        Some(Self {
            identity: identity(CALLER),
            expired: identity(EXPIRED_CALLER),
            remote_addr: text(FORWARDED_ADDRESS).map(str::to_owned),
            round_trip: Duration::from_millis(round_trip_ms.unwrap_or(0).into()),
        })
    }

    /// The metadata for forwarding this peer's call. A peer without a certificate is marked as such. Otherwise the call
    /// would look like our own.
    pub fn for_peer(peer: &PeerIdentity) -> Self {
        Self {
            identity: peer.identity.clone(),
            expired: peer.expired.clone(),
            remote_addr: peer.remote_addr.map(|addr| addr.to_string()),
            round_trip: peer.round_trip,
        }
    }

    /// Writes the metadata of a forwarded call, replacing what the caller itself claimed.
    pub fn write(&self, metadata: &mut MetadataMap) {
        let mut set = |key: &'static str, value: &str| {
            metadata.remove(key);
            if let Ok(value) = MetadataValue::try_from(value) {
                metadata.insert(key, value);
            }
        };
        set(FORWARDED, "true");
        for (keys, identity) in [(CALLER, &self.identity), (EXPIRED_CALLER, &self.expired)] {
            let identity = identity.as_ref();
            set(keys[0], identity.map_or("", |i| &i.node_id));
            set(keys[1], identity.map_or("", |i| i.role.as_str()));
            set(keys[2], identity.map_or("", |i| &i.organization));
        }
        set(FORWARDED_ADDRESS, self.remote_addr.as_deref().unwrap_or(""));
        set(FORWARDED_ROUND_TRIP, &self.round_trip.as_millis().to_string());
    }
}

fn denied(what: String) -> Status {
    Status::permission_denied(format!("Permission denied: {what}"))
}

fn denied_by(what: &str, cause: &Status) -> Status {
    denied(format!("{what}: {}", swarm_ca::rpc_error_text(cause)))
}

/// Formats roles as Go prints a list of them.
fn list(roles: &[Role]) -> String {
    let names: Vec<&str> = roles.iter().map(|role| role.as_str()).collect();
    format!("[{}]", names.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(role: Option<Role>, organization: &str) -> Request<()> {
        let mut request = Request::new(());
        let identity = role.map(|role| Identity {
            node_id: "n1".into(),
            role,
            organization: organization.to_owned(),
        });
        request.extensions_mut().insert(PeerIdentity { identity, ..PeerIdentity::default() });
        request
    }

    #[test]
    fn checks_role_and_organization() {
        use Role::{Manager, Worker};
        for (role, organization, allowed, refusal) in [
            (Some(Manager), "org", vec![Manager], ""),
            (Some(Worker), "org", vec![Worker, Manager], ""),
            (
                Some(Worker),
                "org",
                vec![Manager],
                "Permission denied: remote certificate not part of OUs: [swarm-manager]",
            ),
            (
                Some(Manager),
                "other",
                vec![Manager],
                "Permission denied: remote certificate not part of organization: org",
            ),
            (None, "org", vec![Manager], "no client certificates in request"),
        ] {
            let result = require(&request(role, organization), &allowed, "org");
            assert_eq!(result.as_ref().map_or_else(Status::message, |_| ""), refusal);
            let through =
                Authorizer::new("org").require_caller(&request(role, organization), &allowed);
            let expect = format!(
                "Permission denied: unauthorized peer role: rpc error: code = PermissionDenied desc = {refusal}"
            );
            assert_eq!(
                through.map_err(|e| e.message().to_owned()).err(),
                (!refusal.is_empty()).then_some(expect)
            );
        }
    }

    #[test]
    fn refuses_removed_nodes() {
        let removed = |removed: &'static str| {
            Authorizer::new("org").judging_by(move |id| {
                if id == removed { Admission::Removed } else { Admission::AsCertified }
            })
        };
        let authorizer = removed("n1");
        let refused = authorizer
            .require(&request(Some(Role::Worker), "org"), &[Role::Worker])
            .expect_err("refused");
        assert_eq!(refused.message(), "Permission denied: node n1 was removed from swarm");
        let authorizer = removed("gone");
        let identity =
            Identity { node_id: "gone".into(), role: Role::Worker, organization: "org".into() };
        let caller = ForwardedCaller::for_peer(&PeerIdentity {
            identity: Some(identity),
            ..PeerIdentity::default()
        });
        let mut forwarded_request = request(Some(Role::Manager), "org");
        caller.write(forwarded_request.metadata_mut());
        let refused =
            authorizer.require_caller(&forwarded_request, &[Role::Worker]).expect_err("refused");
        assert_eq!(refused.message(), "Permission denied: node gone was removed from swarm");
    }

    #[test]
    fn a_demoted_manager_has_only_a_workers_rights() {
        let identity = |node_id: &str, role| Identity {
            node_id: node_id.into(),
            role,
            organization: "org".into(),
        };
        let authorizer = Authorizer::new("org").judging_by(|id| match id {
            "demoted" => Admission::NoManager,
            _ => Admission::AsCertified,
        });
        let call = |by: &str, caller: Option<Identity>| {
            let mut request = Request::new(());
            let peer = PeerIdentity {
                identity: Some(identity(by, Role::Manager)),
                ..PeerIdentity::default()
            };
            request.extensions_mut().insert(peer);
            if let Some(identity) = caller {
                let caller = PeerIdentity { identity: Some(identity), ..PeerIdentity::default() };
                ForwardedCaller::for_peer(&caller).write(request.metadata_mut());
            }
            request
        };
        // The peer, the forwarded caller, and whether the call is accepted as a manager's and as any member's.
        for (by, caller, expect) in [
            ("m", None, (true, true)),
            ("demoted", None, (false, true)),
            ("demoted", Some(identity("demoted", Role::Manager)), (false, true)),
            ("demoted", Some(identity("w", Role::Worker)), (false, false)),
            ("demoted", Some(identity("m", Role::Manager)), (false, false)),
            ("m", Some(identity("demoted", Role::Manager)), (false, true)),
            ("m", Some(identity("other", Role::Manager)), (true, true)),
        ] {
            let request = call(by, caller.clone());
            let is_accepted = |roles: &[Role]| authorizer.require_caller(&request, roles).is_ok();
            let found =
                (is_accepted(&[Role::Manager]), is_accepted(&[Role::Worker, Role::Manager]));
            assert_eq!(found, expect, "{by} for {caller:?}");
        }
    }

    #[test]
    fn expired_certificates_are_accepted_only_if_admitted() {
        let identity = |node_id: &str, role| Identity {
            node_id: node_id.into(),
            role,
            organization: "org".into(),
        };
        let worker = identity("w", Role::Worker);
        let strict = Authorizer::new("org");
        let lenient = strict.clone().admitting_expired();
        let removing = strict.clone().judging_by(|id| match id {
            "w" => Admission::Removed,
            _ => Admission::AsCertified,
        });
        let mut direct = Request::new(());
        let expired = Some(worker.clone());
        direct.extensions_mut().insert(PeerIdentity { expired, ..PeerIdentity::default() });
        let caller = ForwardedCaller::for_peer(direct.extensions().get().expect("a peer"));
        let mut forwarded_request = request(Some(Role::Manager), "org");
        caller.write(forwarded_request.metadata_mut());
        for request in [&direct, &forwarded_request] {
            for (authorizer, expect) in
                [(&strict, "has expired"), (&removing, "was removed from swarm")]
            {
                let refused =
                    authorizer.require_caller(request, &[Role::Worker]).expect_err("refused");
                assert!(refused.message().ends_with(expect), "{refused}");
            }
            assert!(lenient.require_caller(request, &[Role::Manager]).is_err());
            let admitted = lenient.require_caller(request, &[Role::Worker]);
            assert_eq!(admitted.expect("admitted"), worker);
        }
    }

    #[test]
    fn accepts_forwarded_callers_only_from_managers() {
        let worker =
            Identity { node_id: "w".into(), role: Role::Worker, organization: "org".into() };
        let claim = ForwardedCaller {
            identity: Some(worker.clone()),
            expired: None,
            remote_addr: Some("10.0.0.9:1".into()),
            round_trip: Duration::from_millis(80),
        };
        let authorizer = Authorizer::new("org");
        for (forwarder, caller, expect) in [
            (Some(Role::Manager), claim.clone(), Ok(worker)),
            (
                Some(Role::Worker),
                claim.clone(),
                Err(
                    "Permission denied: unauthorized forwarder role: rpc error: code = PermissionDenied desc = Permission denied: remote certificate not part of OUs: [swarm-manager]",
                ),
            ),
            (
                Some(Role::Manager),
                ForwardedCaller { identity: None, ..claim },
                Err("Permission denied: missing information in forwarded request"),
            ),
        ] {
            let mut request = request(forwarder, "org");
            caller.write(request.metadata_mut());
            assert_eq!(ForwardedCaller::of(request.metadata()), Some(caller));
            let result = authorizer.require_caller(&request, &[Role::Worker]);
            assert_eq!(result.as_ref().map_err(Status::message), expect.as_ref().map_err(|e| *e));
        }
    }
}
