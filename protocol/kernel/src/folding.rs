//! The hashes of the record tree and of the order tree (specs/protocol/datasets.md, D5 and D7).
//!
//! Both are hashed level by level: the nodes of a level do not depend on one another, and two are hashed in step.

use crate::boundary::{Arguments, Misuse, Parts};
use crate::sha256::{to_digest, Digest, Engine, START};
use crate::sorting::{read_word, ENTRY, KEY};

const LEAF: u8 = 0;
const NODE: u8 = 1;
const AT_ONCE: usize = 16; // messages that are written before any is hashed, so that no load waits for a store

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
        let odd = level.chunks_exact(2).remainder().first().copied(); // goes up as it is
        level = hash_each::<128>(level.len() / 2, 65, |at, node| {
            node[0] = NODE;
            node[1..33].copy_from_slice(&level[2 * at]);
            node[33..65].copy_from_slice(&level[2 * at + 1]);
        });
        level.extend(odd);
    }
    level[0]
}

fn hash_leaves<const SIZE: usize>(leaves: &[u8]) -> Vec<Digest> {
    hash_each::<64>(leaves.len() / SIZE, 1 + SIZE, |at, leaf| {
        leaf[0] = LEAF;
        leaf[1..=SIZE].copy_from_slice(&leaves[at * SIZE..][..SIZE]);
    })
}

/// Returns the digests of `count` messages of one `size`, which `write` puts in front of their common padding.
fn hash_each<const PADDED: usize>(count: usize, size: usize, write: impl Fn(usize, &mut [u8; PADDED])) -> Vec<Digest> {
    let mut padded = [0; PADDED];
    padded[size] = 0x80;
    padded[PADDED - 8..].copy_from_slice(&(8 * size as u64).to_be_bytes());
    let (engine, mut messages, mut digests) = (Engine::best(), [padded; AT_ONCE], Vec::with_capacity(count + 1));
    for first in (0..count).step_by(AT_ONCE) {
        (first..count).zip(&mut messages).for_each(|(at, message)| write(at, message));
        for pair in messages.chunks_exact(2).take((count - first).div_ceil(2)) {
            let mut states = [START; 2];
            engine.compress(&mut states, [&pair[0], &pair[1]]);
            digests.extend(states.iter().map(to_digest));
        }
    }
    digests.truncate(count); // an odd last one had a stale neighbour
    digests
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
        let nodes = hash_each::<128>(rights.len(), 66, |at, node| {
            (node[0], node[1]) = (NODE, depth as u8);
            node[2..34].copy_from_slice(&hashes[other_end[rights[at] - 1]]);
            node[34..66].copy_from_slice(&hashes[rights[at]]);
        });
        for (&right, hash) in rights.iter().zip(nodes) {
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
