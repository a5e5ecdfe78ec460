//! SHA-256, with the processor's instructions where it has them. On some, two messages cost little more than one.

#[cfg(any(target_arch = "x86_64", all(target_arch = "aarch64", target_endian = "little")))]
#[cfg_attr(target_arch = "x86_64", path = "x86.rs")]
#[cfg_attr(target_arch = "aarch64", path = "arm.rs")]
mod instructions;
mod portable;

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

const WAITING_BYTES_MAX: usize = 16 << 10; // so that messages are hashed while they are in the nearest cache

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
        if end > WAITING_BYTES_MAX && self.ends.len() > 1 {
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

    /// Two lanes work in step; one whose message has ended takes the next.
    fn hash_waiting(&mut self) {
        let first = self.digests.len();
        self.digests.resize(first + self.ends.len(), [0; 32]);
        let (mut states, mut rests, mut places) = ([START; 2], [&self.waiting[..0]; 2], [0; 2]);
        let mut start = 0;
        for (place, &end) in self.ends.iter().enumerate() {
            let free = usize::from(!rests[0].is_empty());
            (states[free], rests[free], places[free]) = (START, &self.waiting[start..end], first + place);
            start = end;
            let size = rests[0].len().min(rests[1].len());
            if size > 0 {
                self.engine.compress(&mut states, rests.map(|rest| &rest[..size]));
                rests = rests.map(|rest| &rest[size..]);
                for lane in (0..2).filter(|&lane| rests[lane].is_empty()) {
                    self.digests[places[lane]] = to_digest(&states[lane]);
                }
            }
        }
        for lane in (0..2).filter(|&lane| !rests[lane].is_empty()) {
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
