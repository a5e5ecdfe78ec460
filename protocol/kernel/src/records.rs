//! A record's digest (D2), and its key in the tree: the digest itself, or blinded (D4).

use crate::boundary::{Arguments, Misuse, Parts};
use crate::sha256::{to_digest, Batch, Digest, Engine, State, BLOCK, START};
use std::sync::{Arc, Mutex, PoisonError};

const BUCKET_DOMAIN: &[u8] = b"glasslog/record-bucket/v1\0";
const AT_ONCE: usize = 32; // digests whose buckets are fetched together, since few are in a near cache

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Bytes,
    Json,
    Typed,
    Sample,
    Normal,
}

impl Kind {
    /// What is hashed before a record's content.
    pub fn prefix(self) -> &'static [u8] {
        match self {
            Self::Bytes => b"glasslog/record/v1\0bytes\0",
            Self::Json => b"glasslog/record/v1\0json\0",
            Self::Typed => b"glasslog/record/v1\0typed\0",
            Self::Sample => b"glasslog/record/v1\0sample\0",
            Self::Normal => b"glasslog/record/v1\0normal\0",
        }
    }
}

/// Collects records, and makes their keys.
pub struct Keys {
    batch: Batch,
    blinding: Option<Arc<Blinding>>,
}

impl Keys {
    /// With an empty secret, keys are not blinded.
    pub fn new(secret: &[u8]) -> Result<Self, Misuse> {
        Ok(Self { batch: Batch::default(), blinding: Blinding::of(secret)? })
    }

    /// Takes the next record, by its canonical bytes.
    #[inline]
    pub fn push(&mut self, kind: Kind, content: &[u8]) {
        self.batch.push(&[kind.prefix(), content]);
    }

    /// How many records it has taken.
    pub fn count(&self) -> usize {
        self.batch.count()
    }

    /// Returns the keys, one after another.
    pub fn finish(self) -> Vec<u8> {
        let mut digests = self.batch.finish();
        if let Some(blinding) = self.blinding {
            blinding.blind(&mut digests);
        }
        digests.concat()
    }
}

/// A key of HMAC-SHA-256, as the inner and the outer state behind their first blocks.
#[derive(Clone, Copy)]
#[repr(align(64))]
struct Hmac([State; 2]);

impl Hmac {
    fn new(engine: Engine, key: &Digest) -> Self {
        let pad = |with: u8| -> [u8; BLOCK] { std::array::from_fn(|at| key.get(at).unwrap_or(&0) ^ with) };
        let mut states = [START; 2];
        engine.compress(&mut states, [&pad(0x36), &pad(0x5c)]);
        Self(states)
    }

    /// Returns the codes of two short messages, each under its key.
    #[inline]
    fn sign<const SIZE: usize>(engine: Engine, keys: [&Self; 2], messages: [[u8; SIZE]; 2]) -> [Digest; 2] {
        let inner = Self::end(engine, keys.map(|key| key.0[0]), messages);
        Self::end(engine, keys.map(|key| key.0[1]), inner)
    }

    /// Returns the digests of two messages whose first blocks are in the states, and whose rests fit into one more.
    #[inline]
    fn end<const SIZE: usize>(engine: Engine, mut states: [State; 2], rests: [[u8; SIZE]; 2]) -> [Digest; 2] {
        let mut blocks = [[0; BLOCK]; 2];
        for (block, rest) in blocks.iter_mut().zip(&rests) {
            block[..SIZE].copy_from_slice(rest);
            block[SIZE] = 0x80;
            block[BLOCK - 8..].copy_from_slice(&(8 * (BLOCK + SIZE) as u64).to_be_bytes());
        }
        engine.compress(&mut states, [&blocks[0], &blocks[1]]);
        [to_digest(&states[0]), to_digest(&states[1])]
    }
}

/// The keys of all buckets that one secret makes.
pub struct Blinding {
    secret: Digest,
    buckets: Vec<Hmac>,
}

impl Blinding {
    /// Returns the keys of a secret, and none for an empty one.
    ///
    /// The last two are kept, because the secrets of a dataset's records and of its n-grams alternate.
    pub fn of(secret: &[u8]) -> Result<Option<Arc<Self>>, Misuse> {
        static RECENT: Mutex<Vec<Arc<Blinding>>> = Mutex::new(Vec::new());
        if secret.is_empty() {
            return Ok(None);
        }
        let secret = secret.try_into().or(Err("a secret is not of 32 bytes"))?;
        let mut recent = RECENT.lock().unwrap_or_else(PoisonError::into_inner);
        let blinding = match recent.iter().position(|kept| kept.secret == secret) {
            Some(at) => recent.remove(at),
            None => Arc::new(Self::new(secret)),
        };
        recent.insert(0, blinding.clone());
        recent.truncate(2);
        Ok(Some(blinding))
    }

    fn new(secret: Digest) -> Self {
        let engine = Engine::best();
        Self { secret, buckets: make_bucket_keys(&secret).iter().map(|key| Hmac::new(engine, key)).collect() }
    }

    /// Turns digests into keys.
    pub fn blind(&self, digests: &mut [Digest]) {
        let engine = Engine::best();
        let mut keys = [self.buckets[0]; AT_ONCE];
        for some in digests.chunks_mut(AT_ONCE) {
            for (key, digest) in keys.iter_mut().zip(&*some) {
                *key = self.buckets[usize::from(u16::from_be_bytes([digest[0], digest[1]]))];
            }
            for (pair, keys) in some.chunks_mut(2).zip(keys.chunks_exact(2)) {
                let last = pair.len() - 1;
                [pair[0], pair[last]] = Hmac::sign(engine, [&keys[0], &keys[last]], [pair[0], pair[last]]);
            }
        }
    }
}

/// Takes digests one after another, and a secret; answers with their keys.
pub fn blind(arguments: &mut Arguments) -> Result<Parts, Misuse> {
    let digests: Result<Vec<Digest>, _> = arguments.bytes()?.chunks(32).map(Digest::try_from).collect();
    let mut digests = digests.or(Err("a digest is not of 32 bytes"))?;
    if let Some(blinding) = Blinding::of(arguments.bytes()?)? {
        blinding.blind(&mut digests);
    }
    Ok(vec![digests.concat()])
}

/// Takes n-gram hashes in the machine's byte order, what is hashed before each, and a secret; answers with their keys.
pub fn key_sequences(arguments: &mut Arguments) -> Result<Parts, Misuse> {
    let (hashes, prefix) = (arguments.bytes()?, arguments.bytes()?);
    let mut keys = Keys::new(arguments.bytes()?)?;
    for hash in hashes.chunks(8) {
        let number = u64::from_ne_bytes(hash.try_into().or(Err("an n-gram hash is not of 8 bytes"))?);
        keys.batch.push(&[prefix, &number.to_be_bytes()]);
    }
    Ok(vec![keys.finish()])
}

fn make_bucket_keys(secret: &Digest) -> Vec<Digest> {
    let engine = Engine::best();
    let key = Hmac::new(engine, secret);
    let name = |bucket: u16| {
        let mut message = [0; BUCKET_DOMAIN.len() + 2];
        message[..BUCKET_DOMAIN.len()].copy_from_slice(BUCKET_DOMAIN);
        message[BUCKET_DOMAIN.len()..].copy_from_slice(&bucket.to_be_bytes());
        message
    };
    (0..u16::MAX).step_by(2).flat_map(|even| Hmac::sign(engine, [&key; 2], [name(even), name(even + 1)])).collect()
}

/// Takes a secret; answers with the keys of all its buckets.
pub fn list_bucket_keys(arguments: &mut Arguments) -> Result<Parts, Misuse> {
    let secret = arguments.bytes()?.try_into().or(Err("a secret is not of 32 bytes"))?;
    Ok(vec![make_bucket_keys(secret).concat()])
}
