//! The compression function for many messages at once, which the compiler turns into vector instructions.
//!
//! It serves processors without SHA instructions. Each message has its own lane of every vector.

use super::portable::{expand, round, ROUNDS};
use super::{State, BLOCK};

pub const LANES: usize = 16;

/// Compresses as many blocks of each message.
pub fn compress(states: &mut [State; LANES], blocks: [&[u8]; LANES]) {
    #[cfg(all(target_arch = "x86_64", compiles_avx512))]
    if is_x86_feature_detected!("avx512f") {
        // SAFETY: the processor has these instructions.
        return unsafe { compress_with_avx512(states, blocks) };
    }
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("avx2") {
        // SAFETY: the processor has these instructions.
        return unsafe { compress_with_avx2(states, blocks) };
    }
    compress_lanes(states, blocks);
}

/// # Safety
/// The processor has AVX2.
#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "avx2")]
unsafe fn compress_with_avx2(states: &mut [State; LANES], blocks: [&[u8]; LANES]) {
    compress_lanes(states, blocks);
}

/// # Safety
/// The processor has AVX-512.
#[cfg(all(target_arch = "x86_64", compiles_avx512))]
#[target_feature(enable = "avx512f")]
unsafe fn compress_with_avx512(states: &mut [State; LANES], blocks: [&[u8]; LANES]) {
    compress_lanes(states, blocks);
}

/// The innermost loops run over the lanes, because only they are vectorised.
#[inline(always)]
fn compress_lanes(states: &mut [State; LANES], blocks: [&[u8]; LANES]) {
    let mut words = [[0; LANES]; 64];
    for start in (0..blocks[0].len()).step_by(BLOCK) {
        let mut rows = [[0; LANES]; 8];
        for lane in 0..LANES {
            for (row, bytes) in words.iter_mut().zip(blocks[lane][start..start + BLOCK].chunks_exact(4)) {
                row[lane] = u32::from_be_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]);
            }
            rows.iter_mut().zip(states[lane]).for_each(|(row, word)| row[lane] = word);
        }
        for at in 16..64 {
            let [oldest, far, middle, near] = [words[at - 16], words[at - 15], words[at - 7], words[at - 2]];
            for lane in 0..LANES {
                words[at][lane] = expand(oldest[lane], far[lane], middle[lane], near[lane]);
            }
        }
        for (word, constant) in words.iter().zip(ROUNDS) {
            let [a, b, c, d, e, f, g, h] = &mut rows;
            for lane in 0..LANES {
                let state = [a[lane], b[lane], c[lane], d[lane], e[lane], f[lane], g[lane], h[lane]];
                [a[lane], b[lane], c[lane], d[lane], e[lane], f[lane], g[lane], h[lane]] =
                    round(state, word[lane].wrapping_add(constant));
            }
        }
        for (lane, state) in states.iter_mut().enumerate() {
            state.iter_mut().zip(&rows).for_each(|(word, row)| *word = word.wrapping_add(row[lane]));
        }
    }
}
