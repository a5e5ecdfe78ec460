//! The hashes of the record tree and of the order tree (specs/datasets.md, D5 and D7).
//!
//! Both are hashed level by level: the nodes of a level do not depend on one another, and so make a batch.

use crate::boundary::{Arguments, Misuse, Parts};
use crate::sha256::{Batch, Digest};
use crate::sorting::{read_word, ENTRY, KEY};

const LEAF: u8 = 0;
const NODE: u8 = 1;

/// Takes keys, and how many make a tile; answers with the RFC 9162 root over each tile.
pub fn hash_tiles(arguments: &mut Arguments) -> Result<Parts, Misuse> {
    let (keys, tile) = (arguments.bytes()?, arguments.number()?);
    if keys.len() % KEY != 0 || tile == 0 {
        return Err("a key is cut short, or a tile is empty");
    }
    Ok(vec![keys.chunks(tile.saturating_mul(KEY)).flat_map(hash_tile).collect()])
}

fn hash_tile(keys: &[u8]) -> Digest {
    let mut level = hash_leaves::<KEY>(keys);
    while level.len() > 1 {
        let (pairs, mut batch) = (level.chunks_exact(2), Batch::default());
        let odd = pairs.remainder().first().copied(); // goes up as it is
        pairs.for_each(|pair| batch.push(&[&[NODE], &pair[0], &pair[1]]));
        level = batch.finish();
        level.extend(odd);
    }
    level[0]
}

fn hash_leaves<const SIZE: usize>(leaves: &[u8]) -> Vec<Digest> {
    let mut batch = Batch::default();
    leaves.chunks_exact(SIZE).for_each(|leaf| batch.push(&[&[LEAF], leaf]));
    batch.finish()
}

/// Takes entries in ascending order, and a number of bits. Answers, for each beginning of so many bits that their keys
/// have, with its first key, how many entries it has, and the hash of their subtree.
pub fn fold_entries(arguments: &mut Arguments) -> Result<Parts, Misuse> {
    let (entries, bits) = (arguments.bytes()?, arguments.number()?);
    if entries.len() % ENTRY != 0 {
        return Err("an entry is cut short");
    }
    let key = |at: usize| &entries[at * ENTRY..][..KEY];
    let mut hashes = hash_leaves::<ENTRY>(entries); // a subtree's stands at its first leaf
    let mut levels = vec![Vec::new(); 8 * KEY]; // by depth, the first leaf of each node's right side
    for right in 1..hashes.len() {
        levels[find_depth(key(right - 1), key(right))?].push(right);
    }
    let mut other_end: Vec<_> = (0..hashes.len()).collect(); // of the subtree that begins or ends at a leaf
    for (depth, rights) in levels.iter().enumerate().skip(bits).rev() {
        let mut batch = Batch::default();
        for &right in rights {
            batch.push(&[&[NODE, depth as u8], &hashes[other_end[right - 1]], &hashes[right]]);
        }
        for (&right, hash) in rights.iter().zip(batch.finish()) {
            let (first, last) = (other_end[right - 1], other_end[right]);
            (hashes[first], other_end[first], other_end[last]) = (hash, last, first);
        }
    }
    let (mut subtrees, mut first) = (Vec::new(), 0);
    while first < hashes.len() {
        let count = other_end[first] + 1 - first;
        subtrees.extend([key(first), &(count as u64).to_be_bytes(), &hashes[first]].concat());
        first += count;
    }
    Ok(vec![subtrees])
}

/// Returns the first bit in which two keys differ.
fn find_depth(lower: &[u8], higher: &[u8]) -> Result<usize, Misuse> {
    let mut words = (0..KEY).step_by(8).map(|at| (at, read_word(&lower[at..]), read_word(&higher[at..])));
    match words.find(|(_, one, other)| one != other) {
        Some((at, one, other)) if one < other => Ok(8 * at + (one ^ other).leading_zeros() as usize),
        _ => Err("the keys do not ascend"),
    }
}
