//! Sends Raft messages in chunks with the managers' own code, and breaks some of the streams.

use prost::Message as _;
use swarm_manager::{Assembly, split};
use swarm_proto::raftpb::Message;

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
    // Managers refuse a stream that its sender has not ended.
    if breaks && env.options.bug != Some(Bug::CancelStreams) {
        return None;
    }
    let mut assembly = Assembly::default();
    chunks.into_iter().take(sent).try_for_each(|chunk| assembly.add(chunk)).ok()?;
    assembly.finish()
}
