//! The keys of a node's LMDB index by subject and by predicate type. The reference is `glasslog_store.search_index`.

use super::walker::{read_entry, Content, Statement, ANY_VERSION, ENVELOPE_TYPE, SIGNED_START, STATEMENT_START};
use super::{sha256, split_bundle};
use crate::boundary::{pack_numbers, Arguments, Misuse, Parts};

const SMALL_PARTITION: u8 = 0x81;
const RELAYED: u8 = 0xfe;
const HASHED: u8 = 0xff;
const DIGEST_BYTES_MAX: usize = 64; // a longer digest is hashed
const PREDICATE_KEY_BYTES: usize = 16;

/// Takes a block's leaves as an entry bundle, the first log index, the leaves per partition, and the bytes per group.
///
/// Answers with three parts for each group of leaves: their number, their subjects' keys and their predicates' keys.
/// The keys have the format of an entry bundle. Answers with nothing if an attestation entry is invalid.
pub fn list_lookup_rows(arguments: &mut Arguments) -> Result<Parts, Misuse> {
    let (bundle, first) = (arguments.bytes()?, arguments.wide_number()?);
    let (partition_leaves, group_bytes) = (arguments.wide_number()?, arguments.number()?);
    if partition_leaves == 0 {
        return Err("a partition has no leaves");
    }
    Ok(list_groups(bundle, first, partition_leaves, group_bytes).unwrap_or_default())
}

fn list_groups(bundle: &[u8], first: u64, partition_leaves: u64, group_bytes: usize) -> Option<Parts> {
    let (mut parts, mut group) = (Parts::new(), Group::default());
    for (offset, leaf) in split_bundle(bundle)?.into_iter().enumerate() {
        let index = first.checked_add(offset as u64)?;
        group.add_leaf(leaf, Place { index, partition: index / partition_leaves })?;
        if group.bytes >= group_bytes {
            parts.extend(std::mem::take(&mut group).finish());
        }
    }
    parts.extend(group.finish());
    Some(parts)
}

#[derive(Clone, Copy)]
struct Place {
    index: u64,
    partition: u64,
}

/// The keys of consecutive leaves. The caller may pause after each group.
#[derive(Default)]
struct Group {
    leaves: usize,
    bytes: usize,
    subjects: Vec<u8>,
    predicates: Vec<u8>,
}

impl Group {
    fn add_leaf(&mut self, leaf: &[u8], place: Place) -> Option<()> {
        self.leaves += 1;
        self.bytes += leaf.len();
        if leaf.starts_with(&SIGNED_START) {
            self.add_digest(&sha256(leaf), place);
        } else if leaf.starts_with(&STATEMENT_START) {
            let Content::Statement(statement) = read_entry(leaf, ANY_VERSION)?.content else { return None };
            let type_hash = sha256(statement.predicate_type.as_bytes());
            push_key(&mut self.predicates, &[&type_hash[..PREDICATE_KEY_BYTES], &place.index.to_be_bytes()]);
            for digest in &statement.subject_digests {
                self.add_digest(digest.bytes, place);
            }
            if let Some(identifier) = find_relayed_id(&statement) {
                self.add_subject_key(RELAYED, identifier, place);
            }
        }
        Some(())
    }

    fn add_digest(&mut self, digest: &[u8], place: Place) {
        if digest.len() <= DIGEST_BYTES_MAX {
            self.add_subject_key(digest.len() as u8, digest, place);
        } else {
            self.add_subject_key(HASHED, &sha256(digest), place);
        }
    }

    fn add_subject_key(&mut self, kind: u8, value: &[u8], place: Place) {
        let (partition, index) = (place.partition.to_be_bytes(), place.index.to_be_bytes());
        push_key(&mut self.subjects, &[&[SMALL_PARTITION], &partition[3..], &[kind], value, &index]);
    }

    fn finish(self) -> [Vec<u8>; 3] {
        [pack_numbers([self.leaves]), self.subjects, self.predicates]
    }
}

/// Appends the key that these pieces are together, after its length.
fn push_key(keys: &mut Vec<u8>, pieces: &[&[u8]]) {
    let size: usize = pieces.iter().map(|piece| piece.len()).sum();
    keys.extend_from_slice(&(size as u16).to_be_bytes());
    pieces.iter().for_each(|piece| keys.extend_from_slice(piece));
}

/// Returns the ID of the attestation that an envelope claims to carry.
fn find_relayed_id<'a>(statement: &Statement<'a>) -> Option<&'a [u8]> {
    let predicate = statement.predicate.filter(|_| statement.predicate_type == ENVELOPE_TYPE)?;
    let identifier = predicate.field("statement")?.field("digest")?.bytes_field("glasslogStatementV1")?;
    (identifier.len() == 32).then_some(identifier)
}
