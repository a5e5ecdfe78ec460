//! SHA-256, with the processor's instructions where it has them. Several messages at once cost less than each alone.

#[cfg(any(target_arch = "x86_64", all(target_arch = "aarch64", target_endian = "little")))]
#[cfg_attr(target_arch = "x86_64", path = "x86.rs")]
#[cfg_attr(target_arch = "aarch64", path = "arm.rs")]
mod instructions;
mod portable;
mod vectors;

#[cfg(not(any(target_arch = "x86_64", all(target_arch = "aarch64", target_endian = "little"))))]
mod instructions {
    pub const NAME: &str = "portable";

    pub fn is_here() -> bool {
        false
    }

    /// # Safety
    /// Nobody calls it, since `is_here` is false.
    pub unsafe fn compress<const N: usize>(_: &mut [super::State; N], _: [&[u8]; N]) {}
}

use crate::boundary::{Arguments, Misuse, Parts};
pub use portable::START;

pub const BLOCK: usize = 64;
pub type Digest = [u8; 32];
pub type State = [u32; 8];

const INSTRUCTION_LANES: usize = 2;
const BUSY_VECTOR_LANES_MIN: usize = 3; // fewer messages are faster one by one
const WAITING_BYTES_PER_LANE: usize = 8 << 10; // so that messages are hashed while they are in the processor's cache

/// What compresses blocks.
#[derive(Clone, Copy)]
pub struct Engine {
    has_instructions: bool,
}

impl Engine {
    pub fn best() -> Self {
        Self { has_instructions: instructions::is_here() }
    }

    /// Takes whole blocks into states, as many into each.
    #[inline]
    pub fn compress<const N: usize>(self, states: &mut [State; N], blocks: [&[u8]; N]) {
        assert!(blocks.iter().all(|one| one.len() == blocks[0].len() && one.len() % BLOCK == 0));
        if self.has_instructions {
            // SAFETY: only `best` says so, where the processor does.
            unsafe { instructions::compress(states, blocks) }
        } else {
            states.iter_mut().zip(blocks).for_each(|(state, blocks)| portable::compress(state, blocks));
        }
    }
}

/// Returns the digest that a state is behind a message's last block.
#[inline]
pub fn to_digest(state: &State) -> Digest {
    let mut digest = [0; 32];
    for (bytes, word) in digest.chunks_exact_mut(4).zip(state) {
        bytes.copy_from_slice(&word.to_be_bytes());
    }
    digest
}

/// Hashes many messages that do not depend on one another.
pub struct Batch {
    engine: Engine,
    waiting: Vec<u8>, // messages with their padding
    ends: Vec<usize>,
    digests: Vec<Digest>,
}

impl Default for Batch {
    fn default() -> Self {
        Self { engine: Engine::best(), waiting: Vec::new(), ends: Vec::new(), digests: Vec::new() }
    }
}

impl Batch {
    /// Takes the message that these parts are together.
    #[inline]
    pub fn push(&mut self, parts: &[&[u8]]) {
        let start = self.waiting.len();
        parts.iter().for_each(|part| self.waiting.extend_from_slice(part));
        let size = self.waiting.len() - start;
        let end = start + (size + 9).next_multiple_of(BLOCK);
        self.waiting.extend_from_slice(&[0; BLOCK + 8]);
        self.waiting.truncate(end);
        self.waiting[start + size] = 0x80;
        self.waiting[end - 8..].copy_from_slice(&(8 * size as u64).to_be_bytes());
        self.ends.push(end);
        let lanes = if self.engine.has_instructions { INSTRUCTION_LANES } else { vectors::LANES };
        if end > lanes * WAITING_BYTES_PER_LANE && self.ends.len() > 1 {
            self.hash_waiting();
        }
    }

    /// How many messages it has taken.
    pub fn count(&self) -> usize {
        self.digests.len() + self.ends.len()
    }

    /// Returns the digests in the order of the messages.
    pub fn finish(mut self) -> Vec<Digest> {
        self.hash_waiting();
        self.digests
    }

    fn hash_waiting(&mut self) {
        let engine = self.engine;
        if engine.has_instructions {
            self.hash_in_lanes::<INSTRUCTION_LANES>(INSTRUCTION_LANES, |states, blocks| {
                engine.compress(states, blocks)
            });
        } else {
            self.hash_in_lanes(BUSY_VECTOR_LANES_MIN, vectors::compress);
        }
    }

    /// The lanes work in step, and one whose message has ended takes the next. The last messages finish one by one.
    fn hash_in_lanes<const N: usize>(&mut self, busy_min: usize, compress: impl Fn(&mut [State; N], [&[u8]; N])) {
        let first = self.digests.len();
        self.digests.resize(first + self.ends.len(), [0; 32]);
        let starts = [0].into_iter().chain(self.ends.iter().copied());
        let mut messages = starts.zip(&self.ends).map(|(start, &end)| &self.waiting[start..end]).zip(first..);
        let (mut states, mut rests, mut places) = ([START; N], [&self.waiting[..0]; N], [0; N]);
        loop {
            for lane in 0..N {
                if let Some((message, place)) = rests[lane].is_empty().then(|| messages.next()).flatten() {
                    (states[lane], rests[lane], places[lane]) = (START, message, place);
                }
            }
            let busy = rests.into_iter().filter(|rest| !rest.is_empty());
            let has_enough = busy.clone().count() >= busy_min;
            let Some(shortest) = busy.min_by_key(|rest| rest.len()).filter(|_| has_enough) else { break };
            // An idle lane repeats another's blocks, and its state is ignored.
            compress(&mut states, rests.map(|rest| rest.get(..shortest.len()).unwrap_or(shortest)));
            for lane in 0..N {
                if rests[lane].len() == shortest.len() {
                    self.digests[places[lane]] = to_digest(&states[lane]);
                }
                rests[lane] = rests[lane].get(shortest.len()..).unwrap_or_default();
            }
        }
        for lane in (0..N).filter(|&lane| !rests[lane].is_empty()) {
            let mut state = [states[lane]];
            self.engine.compress(&mut state, [rests[lane]]);
            self.digests[places[lane]] = to_digest(&state[0]);
        }
        self.waiting.clear();
        self.ends.clear();
    }
}

/// Takes a list of messages, and whether to do without the processor's instructions; answers with their digests.
pub fn hash_messages(arguments: &mut Arguments) -> Result<Parts, Misuse> {
    let (messages, mut batch) = (arguments.list()?, Batch::default());
    batch.engine.has_instructions &= !arguments.flag()?;
    messages.into_iter().for_each(|message| batch.push(&[message]));
    Ok(vec![batch.finish().concat()])
}

/// Answers with the name of the instructions that hash here.
pub fn name_instructions(_: &mut Arguments) -> Result<Parts, Misuse> {
    Ok(vec![if Engine::best().has_instructions { instructions::NAME } else { "portable" }.into()])
}
