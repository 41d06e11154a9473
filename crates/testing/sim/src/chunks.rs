//! Sends Raft messages in chunks with the managers' own code, and breaks some of the streams.
//!
//! The receiver is the least careful one that a swarm can have, a manager of an earlier release: it takes a cancelled
//! stream for a complete one, and does not check the entries.

use futures::executor::block_on_stream;
use prost::Message as _;
use swarm_manager::{Assembly, revocable, split};
use swarm_proto::raftpb::Message;
use tokio::sync::oneshot;

use crate::env::Env;
use crate::options::Bug;

/// The simulation's entries are small, so its chunks are too.
const CHUNK_BYTES: usize = 256;
const BREAKS_PER_MILLE: usize = 30;

/// The messages that the receiver gets for this one, in their order.
pub(crate) fn transfer(env: &mut Env, body: &[u8]) -> Vec<Vec<u8>> {
    let message = env.options.has_chunks.then(|| Message::decode(body).ok()).flatten();
    let Some(message) = message else { return vec![body.to_vec()] };
    let streams = split(message, true, CHUNK_BYTES).into_iter();
    streams.map_while(|chunks| stream(env, chunks)).map(|message| message.encode_to_vec()).collect()
}

/// Sends the chunks of one message. Returns what the receiver accepts.
fn stream(env: &mut Env, chunks: Vec<Message>) -> Option<Message> {
    let breaks = chunks.len() > 1 && env.has_faults && env.random.chance(BREAKS_PER_MILLE);
    let sent = if breaks { env.random.below(chunks.len()) } else { chunks.len() };
    if breaks {
        env.note(format_args!("a sender gives up after {sent} of {} chunks", chunks.len()));
    }
    let (wanted, sender) = oneshot::channel();
    let mut stream = block_on_stream(Box::pin(revocable(chunks, wanted)));
    let mut arrived: Vec<_> = stream.by_ref().take(sent).collect();
    drop(sender);
    if env.options.bug != Some(Bug::CancelStreams) {
        arrived.extend(stream);
    }
    let mut assembly = Assembly::default();
    arrived.into_iter().try_for_each(|chunk| assembly.add(chunk)).ok()?;
    // A stream that is revoked before its first chunk has a message for nobody.
    assembly.finish().filter(|message| message.to.is_some())
}
