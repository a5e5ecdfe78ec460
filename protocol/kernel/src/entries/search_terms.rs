//! The search terms of an entry bundle (specs/protocol/search.md, J2 and J3). The reference is `shards.count_terms`.

use super::name_lists::NameWords;
use super::search_words::Alphabet;
use super::walker::{read_entry, Content, DigestValue, Statement, ANY_VERSION, SEALED_START, STATEMENT_START};
use super::{split_bundle, split_runs};
use crate::boundary::{Arguments, Misuse, Parts};
use crate::sha256::Batch;
use std::borrow::Cow;

pub const TERM_BYTES: usize = KEY_BYTES + 1 + TYPE_BYTES;
const KEY_BYTES: usize = 6;
const TYPE_BYTES: usize = 4;
const HEADER_START: [u8; 2] = [0x82, 0x03];
const ENDING_START: [u8; 2] = [0x87, 0x02];
const BUNDLE_LEAVES: usize = 256;
const WAITING_KEYS_MAX: usize = 1 << 14; // more than an ordinary bundle has

#[derive(Clone, Copy, PartialEq)]
enum Role {
    Subject = 0,
    Mention = 1,
    Id = 2,
    Word = 3,
    Author = 4,
    Sealer = 5,
    Type = 6,
    Closing = 7,
}

impl Role {
    /// The bytes that are hashed before a value.
    fn domain(self) -> &'static [u8] {
        match self {
            Self::Subject | Self::Mention | Self::Id => b"digest\0",
            Self::Word => b"word\0",
            Self::Author | Self::Sealer => b"author\0",
            Self::Type => b"type\0",
            Self::Closing => b"leaf\0",
        }
    }
}

/// Takes an entry bundle and an alphabet; answers with the bundle's counted terms and the lines of its name words.
///
/// Answers with nothing if an entry is invalid.
pub fn index_bundle(arguments: &mut Arguments) -> Result<Parts, Misuse> {
    let (bundle, alphabet) = (arguments.bytes()?, Alphabet::take(arguments)?);
    Ok(walk_bundle(bundle, &alphabet).unwrap_or_default())
}

fn walk_bundle(bundle: &[u8], alphabet: &Alphabet) -> Option<Parts> {
    let (mut occurrences, mut names, mut keys) = (Vec::new(), NameWords::default(), WaitingKeys::default());
    for (position, leaf) in split_bundle(bundle)?.into_iter().enumerate() {
        keys.position = position.try_into().ok()?;
        if leaf.starts_with(&HEADER_START) {
            keys.add(Role::Closing, b"header");
        } else if leaf.starts_with(&ENDING_START) {
            keys.add(Role::Closing, b"ending");
        } else if leaf.starts_with(&STATEMENT_START) || leaf.starts_with(&SEALED_START) {
            let entry = read_entry(leaf, ANY_VERSION)?;
            match &entry.content {
                Content::Statement(statement) => {
                    keys.add_statement(entry.author, statement, alphabet);
                    names.add(statement, alphabet);
                }
                Content::Commitment(commitment) => {
                    keys.add(Role::Sealer, entry.author.as_bytes());
                    keys.add(Role::Id, commitment);
                }
            }
        }
        if keys.uses.len() > WAITING_KEYS_MAX {
            std::mem::take(&mut keys).finish(&mut occurrences);
        }
    }
    keys.finish(&mut occurrences);
    Some(vec![count_terms(occurrences), names.finish()])
}

/// A term and the position of a leaf that has it, as one big-endian number, because numbers are sorted fastest.
type Occurrence = u128;

/// Returns each term, followed by its number of leaves minus 1.
fn count_terms(mut occurrences: Vec<Occurrence>) -> Vec<u8> {
    occurrences.sort_unstable();
    occurrences.dedup();
    let mut counted = Vec::with_capacity(occurrences.len() * (TERM_BYTES + 1));
    for run in
        split_runs(&occurrences, |first, other| first.to_be_bytes()[..TERM_BYTES] == other.to_be_bytes()[..TERM_BYTES])
    {
        counted.extend_from_slice(&run[0].to_be_bytes()[..TERM_BYTES]);
        counted.push((run.len() - 1) as u8);
    }
    counted
}

/// The search keys of consecutive leaves. They are hashed together, which is several times faster.
#[derive(Default)]
struct WaitingKeys {
    position: u8, // of the leaf whose keys are being added
    hashes: Batch,
    uses: Vec<(Role, u8)>, // each key's role, and the position of its leaf
    statement_ids: Batch,
    statement_positions: Vec<u8>,
}

impl WaitingKeys {
    fn add(&mut self, role: Role, value: &[u8]) {
        self.hashes.push(&[role.domain(), value]);
        self.uses.push((role, self.position));
    }

    fn add_statement(&mut self, author: &str, statement: &Statement, alphabet: &Alphabet) {
        self.add(Role::Type, statement.predicate_type.as_bytes());
        self.add(Role::Author, author.as_bytes());
        self.statement_ids.push(&[statement.encoded]);
        self.statement_positions.push(self.position);
        let own_name = statement.predicate.and_then(|predicate| predicate.text_field("name"));
        for name in statement.subject_names.iter().chain(&own_name) {
            alphabet.each_word(name, |word| self.add(Role::Word, word.as_bytes()));
        }
        for (role, digests) in [(Role::Subject, &statement.subject_digests), (Role::Mention, &statement.mentions)] {
            digests.iter().for_each(|&digest| self.add(role, &normalize_digest(digest)));
        }
    }

    /// Appends the leaves' terms. Each is a truncated key, its role, and the truncated key of its leaf's type.
    fn finish(mut self, occurrences: &mut Vec<Occurrence>) {
        for (id, position) in self.statement_ids.finish().iter().zip(self.statement_positions) {
            self.hashes.push(&[Role::Id.domain(), id]);
            self.uses.push((Role::Id, position));
        }
        let hashes = self.hashes.finish();
        let mut types = [[0; TYPE_BYTES]; BUNDLE_LEAVES];
        for (hash, &(role, position)) in hashes.iter().zip(&self.uses) {
            if role == Role::Type {
                types[usize::from(position)].copy_from_slice(&hash[..TYPE_BYTES]);
            }
        }
        for (hash, (role, position)) in hashes.iter().zip(self.uses) {
            let mut bytes = [0; 16];
            bytes[..KEY_BYTES].copy_from_slice(&hash[..KEY_BYTES]);
            bytes[KEY_BYTES] = role as u8;
            bytes[KEY_BYTES + 1..TERM_BYTES].copy_from_slice(&types[usize::from(position)]);
            bytes[TERM_BYTES] = position;
            occurrences.push(Occurrence::from_be_bytes(bytes));
        }
    }
}

/// Returns a digest's bytes. A text in hexadecimal is decoded, whatever its case.
fn normalize_digest(digest: DigestValue<'_>) -> Cow<'_, [u8]> {
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let decode = |pair: &[u8]| Some((digit(pair[0])? * 16 + digit(*pair.get(1)?)?) as u8);
    let decoded = if digest.is_text { digest.bytes.chunks(2).map(decode).collect() } else { None };
    decoded.map_or(Cow::Borrowed(digest.bytes), Cow::Owned)
}
