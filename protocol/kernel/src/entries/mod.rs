//! The log's entries: one walker, and what validation and the two search indexes derive from it.
//!
//! Validation decides consensus, so the walker must never accept an entry that `glasslog.ledger.entry.check_entry`
//! refuses. It gives no reason for a refusal, because Python then reads the same bytes and gives the error.

mod cbor;
pub mod lookup_rows;
pub mod name_lists;
pub mod search_terms;
mod search_words;
pub mod shards;
pub mod validation;
mod walker;

use crate::boundary::{pack_numbers, Parts};
use crate::sha256::{Batch, Digest};

/// Returns the leaves of an entry bundle; None if it is truncated.
fn split_bundle(mut rest: &[u8]) -> Option<Vec<&[u8]>> {
    let mut leaves = Vec::new();
    while let [high, low, after @ ..] = rest {
        let size = usize::from(u16::from_be_bytes([*high, *low]));
        leaves.push(after.get(..size)?);
        rest = &after[size..];
    }
    rest.is_empty().then_some(leaves)
}

fn sha256(message: &[u8]) -> Digest {
    let mut batch = Batch::default();
    batch.push(&[message]);
    batch.finish()[0]
}

/// Yields each run of neighbours that belong together, as `slice::chunk_by` does from Rust 1.77 on.
fn split_runs<'a, T>(mut rest: &'a [T], is_same: impl Fn(&T, &T) -> bool + 'a) -> impl Iterator<Item = &'a [T]> {
    std::iter::from_fn(move || {
        let first = rest.first()?;
        let (run, after) = rest.split_at(1 + rest[1..].iter().take_while(|item| is_same(first, item)).count());
        rest = after;
        Some(run)
    })
}

/// Answers with all the pieces joined, and the size of each. Python slices them faster than it copies many parts.
fn join_pieces(pieces: &[Vec<u8>]) -> Parts {
    vec![pieces.concat(), pack_numbers(pieces.iter().map(Vec::len))]
}
