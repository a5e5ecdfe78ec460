//! BLAKE3 subtrees, with which each rank hashes its own share of a tensor (custody.md, C8).
//!
//! Many chunks are hashed side by side, in plain loops that the compiler turns into vector instructions.

use crate::boundary::{Arguments, Misuse, Parts};
use crate::sha256::START as IV;

const CHUNK: usize = 1024;
const BLOCK: usize = 64;
const LANES: usize = 16;
const PASS: usize = 1024; // chunks whose chaining values are kept at once
const START: u32 = 1;
const END: u32 = 2;
const PARENT: u32 = 4;
const ROOT: u32 = 8;

type Value = [u32; 8];
/// One row per word, and one column per chunk or node.
type Rows<const WORDS: usize, const N: usize> = [[u32; N]; WORDS];

/// Takes whole chunks, or the input's short last chunk alone, and the number of the first chunk.
///
/// Answers with the chaining values of the largest subtrees.
pub fn hash_subtrees(arguments: &mut Arguments) -> Result<Parts, Misuse> {
    let (mut rest, mut first, mut values) = (arguments.bytes()?, arguments.number()?, Vec::new());
    if rest.len() > CHUNK && rest.len() % CHUNK != 0 {
        return Err("a short chunk is not alone");
    }
    while !rest.is_empty() {
        let chunks = 1 << rest.len().div_ceil(CHUNK).ilog2().min(first.trailing_zeros());
        let (subtree, after) = rest.split_at(rest.len().min(chunks * CHUNK));
        values.extend(hash_subtree(subtree, first).into_iter().flat_map(u32::to_le_bytes));
        (rest, first) = (after, first + chunks);
    }
    Ok(vec![values])
}

/// Takes the chaining values of two or more subtrees, then each one's first chunk. Answers with the digest.
pub fn merge_subtrees(arguments: &mut Arguments) -> Result<Parts, Misuse> {
    let (values, mut stack) = (arguments.bytes()?, Vec::new());
    if values.len() < 64 || values.len() % 32 != 0 {
        return Err("there are not two or more chaining values");
    }
    for value in values.chunks_exact(32) {
        let before = arguments.number()?.count_ones() as usize; // the chunks before it form one subtree per set bit
        while stack.len() > before.max(1) {
            merge_last(&mut stack, 0);
        }
        stack.push(read_words(value));
    }
    while stack.len() > 2 {
        merge_last(&mut stack, 0);
    }
    merge_last(&mut stack, ROOT);
    Ok(vec![stack[0].into_iter().flat_map(u32::to_le_bytes).collect()])
}

fn merge_last(stack: &mut Vec<Value>, flags: u32) {
    let pair = stack.split_off(stack.len() - 2);
    stack.extend(hash_parents::<1>(&pair, flags));
}

/// The number of chunks is a power of two.
fn hash_subtree(data: &[u8], first: usize) -> Value {
    if data.len() > PASS * CHUNK {
        let (left, right) = data.split_at(data.len() / 2);
        return hash_parents::<1>(&[hash_subtree(left, first), hash_subtree(right, first + left.len() / CHUNK)], 0)[0];
    }
    let mut values = Vec::with_capacity(data.len().div_ceil(CHUNK));
    for group in data.chunks(if data.len() < LANES * CHUNK { CHUNK } else { LANES * CHUNK }) {
        if group.len() > CHUNK {
            values.extend(hash_chunks::<LANES>(group, first + values.len(), CHUNK));
        } else {
            let mut padded = [0; CHUNK];
            padded[..group.len()].copy_from_slice(group);
            values.extend(hash_chunks::<1>(&padded, first + values.len(), group.len()));
        }
    }
    while values.len() > 1 {
        let mut parents = Vec::with_capacity(values.len() / 2);
        for children in values.chunks(if values.len() < 2 * LANES { 2 } else { 2 * LANES }) {
            if children.len() > 2 {
                parents.extend(hash_parents::<LANES>(children, 0));
            } else {
                parents.extend(hash_parents::<1>(children, 0));
            }
        }
        values = parents;
    }
    values[0]
}

/// Hashes the first `size` bytes of each of `N` chunks.
fn hash_chunks<const N: usize>(data: &[u8], first: usize, size: usize) -> [Value; N] {
    let (mut values, mut block) = (IV.map(|word| [word; N]), [[0; N]; 16]);
    let [low, high] = [0, 32].map(|shift| std::array::from_fn(|lane| ((first + lane) as u64 >> shift) as u32));
    for at in (0..size).step_by(BLOCK) {
        load_blocks(&data[at..], &mut block);
        let flags = if at == 0 { START } else { 0 } | if at + BLOCK >= size { END } else { 0 };
        compress(&mut values, &block, &[low, high, [BLOCK.min(size - at) as u32; N], [flags; N]]);
    }
    std::array::from_fn(|lane| values.map(|row| row[lane]))
}

/// Puts the first block of each of `N` chunks into its column.
fn load_blocks<const N: usize>(data: &[u8], block: &mut Rows<16, N>) {
    #[cfg(target_arch = "x86_64")]
    if N == LANES {
        use std::arch::x86_64::{_mm_loadu_ps, _mm_prefetch, _mm_storeu_ps, _MM_HINT_T0, _MM_TRANSPOSE4_PS};
        assert!(data.len() >= (N - 1) * CHUNK + BLOCK);
        for lane in (0..N).step_by(4) {
            let starts = [0, 1, 2, 3].map(|next| data.as_ptr().wrapping_add((lane + next) * CHUNK));
            // SAFETY: every x86-64 has SSE, a prefetch may point anywhere, and the assertion covers the loads.
            unsafe {
                starts.iter().for_each(|start| _mm_prefetch(start.wrapping_add(4 * BLOCK).cast(), _MM_HINT_T0));
                for word in (0..16).step_by(4) {
                    let [mut a, mut b, mut c, mut d] = starts.map(|start| _mm_loadu_ps(start.add(4 * word).cast()));
                    _MM_TRANSPOSE4_PS(&mut a, &mut b, &mut c, &mut d);
                    for (row, words) in block[word..].iter_mut().zip([a, b, c, d]) {
                        _mm_storeu_ps(row[lane..lane + 4].as_mut_ptr().cast(), words);
                    }
                }
            }
        }
        return;
    }
    for lane in 0..N {
        let words: [u32; 16] = read_words(&data[lane * CHUNK..][..BLOCK]);
        block.iter_mut().zip(words).for_each(|(row, word)| row[lane] = word);
    }
}

fn hash_parents<const N: usize>(children: &[Value], flags: u32) -> [Value; N] {
    let mut values = IV.map(|word| [word; N]);
    let block = std::array::from_fn(|word| std::array::from_fn(|lane| children[2 * lane + word / 8][word % 8]));
    compress(&mut values, &block, &[0, 0, BLOCK as u32, PARENT | flags].map(|word| [word; N]));
    std::array::from_fn(|lane| values.map(|row| row[lane]))
}

#[inline(always)]
fn read_words<const N: usize>(bytes: &[u8]) -> [u32; N] {
    let mut words = [0; N];
    for (word, bytes) in words.iter_mut().zip(bytes.chunks_exact(4)) {
        *word = u32::from_le_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]);
    }
    words
}

#[inline(never)]
fn compress<const N: usize>(values: &mut Rows<8, N>, block: &Rows<16, N>, last: &Rows<4, N>) {
    #[cfg(all(target_arch = "x86_64", compiles_avx512))]
    if N > 1 && is_x86_feature_detected!("avx512f") {
        // SAFETY: the processor has these instructions.
        return unsafe { compress_with_avx512(values, block, last) };
    }
    #[cfg(target_arch = "x86_64")]
    if N > 1 && is_x86_feature_detected!("avx2") {
        // SAFETY: the processor has these instructions.
        return unsafe { compress_with_avx2(values, block, last) };
    }
    compress_lanes(values, block, last);
}

/// # Safety
/// The processor has AVX2.
#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "avx2")]
unsafe fn compress_with_avx2<const N: usize>(values: &mut Rows<8, N>, block: &Rows<16, N>, last: &Rows<4, N>) {
    compress_lanes(values, block, last);
}

/// # Safety
/// The processor has AVX-512.
#[cfg(all(target_arch = "x86_64", compiles_avx512))]
#[target_feature(enable = "avx512f")]
unsafe fn compress_with_avx512<const N: usize>(values: &mut Rows<8, N>, block: &Rows<16, N>, last: &Rows<4, N>) {
    compress_lanes(values, block, last);
}

/// `last` is the end of the state: the counter's two words, the block's size and the flags.
#[inline(always)]
fn compress_lanes<const N: usize>(values: &mut Rows<8, N>, block: &Rows<16, N>, last: &Rows<4, N>) {
    for lane in 0..N {
        let (mut state, mut words) = ([0; 16], [0; 16]);
        for at in 0..4 {
            (state[at], state[at + 4]) = (values[at][lane], values[at + 4][lane]);
            (state[at + 8], state[at + 12]) = (IV[at], last[at][lane]);
        }
        for at in 0..16 {
            words[at] = block[at][lane];
        }
        // Written out, because only a loop without inner loops is vectorised.
        round(&mut state, &mut words);
        round(&mut state, &mut words);
        round(&mut state, &mut words);
        round(&mut state, &mut words);
        round(&mut state, &mut words);
        round(&mut state, &mut words);
        round(&mut state, &mut words);
        for at in 0..8 {
            values[at][lane] = state[at] ^ state[at + 8];
        }
    }
}

#[inline(always)]
fn round(state: &mut [u32; 16], m: &mut [u32; 16]) {
    mix(state, [0, 4, 8, 12], m[0], m[1]);
    mix(state, [1, 5, 9, 13], m[2], m[3]);
    mix(state, [2, 6, 10, 14], m[4], m[5]);
    mix(state, [3, 7, 11, 15], m[6], m[7]);
    mix(state, [0, 5, 10, 15], m[8], m[9]);
    mix(state, [1, 6, 11, 12], m[10], m[11]);
    mix(state, [2, 7, 8, 13], m[12], m[13]);
    mix(state, [3, 4, 9, 14], m[14], m[15]);
    *m = [m[2], m[6], m[3], m[10], m[7], m[0], m[4], m[13], m[1], m[11], m[12], m[5], m[9], m[14], m[15], m[8]];
}

#[inline(always)]
fn mix(state: &mut [u32; 16], places: [usize; 4], x: u32, y: u32) {
    mix_half(state, places, x, 16, 12);
    mix_half(state, places, y, 8, 7);
}

#[inline(always)]
fn mix_half(state: &mut [u32; 16], [a, b, c, d]: [usize; 4], word: u32, first: u32, second: u32) {
    state[a] = state[a].wrapping_add(state[b]).wrapping_add(word);
    state[d] = (state[d] ^ state[a]).rotate_right(first);
    state[c] = state[c].wrapping_add(state[d]);
    state[b] = (state[b] ^ state[c]).rotate_right(second);
}
