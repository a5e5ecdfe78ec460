//! The distribution of terms to shards, and each shard's rows (specs/protocol/search.md, J5 and J6).
//!
//! The reference is `shards.py`. The caller keeps a range's postings between the two steps, and spills them to a file,
//! so only one shard at a time is sorted in memory.

use super::search_terms::TERM_BYTES;
use super::{join_pieces, split_runs};
use crate::boundary::{Arguments, Misuse, Parts};

const COUNTED_BYTES: usize = TERM_BYTES + 1; // a term, and its leaves in an entry bundle minus 1
const POSTING_BYTES: usize = TERM_BYTES + 2; // a term, the bundle's place in its range, and that count

/// Takes counted terms, their bundle's place in the range, and the number of shards; answers with each one's postings.
pub fn post_terms(arguments: &mut Arguments) -> Result<Parts, Misuse> {
    let counted = arguments.bytes()?;
    let place = u8::try_from(arguments.number()?).or(Err("a range has too many bundles"))?;
    let mut shards = vec![Vec::new(); arguments.number()?];
    if counted.len() % COUNTED_BYTES != 0 || shards.is_empty() {
        return Err("a term is cut short, or there is no shard");
    }
    for term in counted.chunks_exact(COUNTED_BYTES) {
        let number = (usize::from(u16::from_be_bytes([term[0], term[1]])) * shards.len()) >> 16;
        shards[number].extend_from_slice(&term[..TERM_BYTES]);
        shards[number].extend_from_slice(&[place, term[TERM_BYTES]]);
    }
    Ok(join_pieces(&shards))
}

/// Takes all postings of a shard, in any order; answers with its rows.
pub fn make_rows(arguments: &mut Arguments) -> Result<Parts, Misuse> {
    let joined = arguments.bytes()?;
    if joined.len() % POSTING_BYTES != 0 {
        return Err("a posting is cut short");
    }
    let mut postings: Vec<_> = joined.chunks_exact(POSTING_BYTES).map(pad_posting).collect();
    postings.sort_unstable_by_key(|&posting| u128::from_be_bytes(posting));
    let mut rows = Vec::new();
    for run in split_runs(&postings, |first, other| first[..TERM_BYTES] == other[..TERM_BYTES]) {
        let leaves: usize = run.iter().map(|posting| 1 + usize::from(posting[TERM_BYTES + 1])).sum();
        rows.extend_from_slice(&run[0][1..TERM_BYTES]);
        rows.extend_from_slice(&u16::try_from(leaves - 1).or(Err("a term has too many leaves"))?.to_be_bytes());
        rows.push(u8::try_from(run.len() - 1).or(Err("a term has too many bundles"))?);
        rows.extend(run.iter().map(|posting| posting[TERM_BYTES]));
    }
    Ok(vec![rows])
}

fn pad_posting(posting: &[u8]) -> [u8; 16] {
    let mut padded = [0; 16];
    padded[..POSTING_BYTES].copy_from_slice(posting);
    padded
}
