//! The packets of `swarm network check`: probes of both sizes through the tunnels to other nodes. Blocks for up to a
//! second.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use swarm_network::netlink::Netlink;
use swarm_network::netns;
use swarm_network::packet::{self, ArpSocket};
use swarm_proto::endpoints::PathFault;

use crate::Result;
use crate::definition::{Definition, Path};
use crate::node_number::NodeNumber;
use crate::probe::{self, FRAME_BYTES_MAX, Received, Size};

/// A node probes this many others on each path: those whose numbers follow its own. With all pairs, a check of a large
/// swarm would take many minutes.
pub(crate) const PEERS_MAX: usize = 128;

/// With a fifth of all packets lost, so many probes in a row fail once in 27,000 times.
pub(crate) const ATTEMPTS: usize = 10;
pub(crate) const PAUSE: Duration = Duration::from_millis(100);

/// What the probes of a check have found.
#[derive(Debug, Default)]
pub struct PathReport {
    /// The nodes that did not answer.
    pub faults: Vec<PathFault>,
    /// Whether the machine lacks the address of its data path.
    pub lacks_address: bool,
}

/// The nodes to probe through one network, on one path and with one size.
#[derive(Debug)]
pub(crate) struct Survey {
    pub(crate) netns: PathBuf,
    pub(crate) definition: Definition,
    pub(crate) path: Path,
    pub(crate) own: NodeNumber,
    pub(crate) mtu: u32,
    pub(crate) peers: Vec<NodeNumber>,
}

struct OpenSurvey<'a> {
    survey: &'a Survey,
    socket: ArpSocket,
    unanswered: BTreeSet<(NodeNumber, Size)>,
}

pub(crate) fn run(surveys: &[Survey]) -> Result<Vec<PathFault>> {
    let mut open: Vec<OpenSurvey<'_>> = surveys
        .iter()
        .filter_map(|survey| OpenSurvey::new(survey).transpose())
        .collect::<Result<_>>()?;
    let is_done = |open: &[OpenSurvey<'_>]| open.iter().all(|one| one.unanswered.is_empty());
    for _ in 0..ATTEMPTS {
        open.iter().for_each(OpenSurvey::send);
        let deadline = Instant::now() + PAUSE;
        while !is_done(&open)
            && let Some(left) = deadline.checked_duration_since(Instant::now())
        {
            packet::wait(open.iter().map(|one| &one.socket), left);
            open.iter_mut().for_each(OpenSurvey::receive);
        }
    }
    Ok(open.iter().flat_map(OpenSurvey::faults).collect())
}

impl<'a> OpenSurvey<'a> {
    /// Returns `None` if the router or its tunnel is gone, which the rest of the check reports.
    fn new(survey: &'a Survey) -> Result<Option<Self>> {
        let open = || {
            let Some(device) = survey.definition.device(survey.path) else { return Ok(None) };
            let link = Netlink::open()?.link_by_name(device)?;
            link.map(|link| ArpSocket::open(link.header.index)).transpose()
        };
        let socket = netns::run_in(&survey.netns, open).unwrap_or(Ok(None))?;
        let probes =
            survey.peers.iter().flat_map(|peer| [(*peer, Size::Small), (*peer, Size::Full)]);
        Ok(socket.map(|socket| Self { survey, socket, unanswered: probes.collect() }))
    }

    fn send(&self) {
        let Survey { definition, own, mtu, .. } = self.survey;
        for (peer, size) in &self.unanswered {
            // A probe that can't be sent stays unanswered.
            let _ = self.socket.send(&probe::probe(definition, *own, *peer, *size, *mtu));
        }
    }

    fn receive(&mut self) {
        let mut buffer = [0; FRAME_BYTES_MAX];
        while let Some(frame) = self.socket.receive(&mut buffer) {
            if let Some((peer, Received::Echo(size))) = probe::parse(self.survey.own, frame) {
                self.unanswered.remove(&(peer, size));
                self.unanswered.remove(&(peer, Size::Small));
            }
        }
    }

    fn faults(&self) -> impl Iterator<Item = PathFault> {
        let lost = self.unanswered.iter().filter(|(_, size)| *size == Size::Full);
        lost.map(|(peer, _)| PathFault {
            peer: peer.0.into(),
            is_encrypted: self.survey.path == Path::Encrypted,
            mtu: if self.unanswered.contains(&(*peer, Size::Small)) { 0 } else { self.survey.mtu },
        })
    }
}
