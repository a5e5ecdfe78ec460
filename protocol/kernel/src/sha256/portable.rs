//! The compression function of FIPS 180-4, for any processor.

use super::{State, BLOCK};

/// The first 32 bits of the fractions of the square roots of the first 8 primes.
pub const START: State =
    [0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19];
/// The same of the cube roots of the first 64 primes.
pub static ROUNDS: [u32; 64] = [
    0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5, 0x3956c25b, 0x59f111f1, 0x923f82a4, 0xab1c5ed5, 0xd807aa98,
    0x12835b01, 0x243185be, 0x550c7dc3, 0x72be5d74, 0x80deb1fe, 0x9bdc06a7, 0xc19bf174, 0xe49b69c1, 0xefbe4786,
    0x0fc19dc6, 0x240ca1cc, 0x2de92c6f, 0x4a7484aa, 0x5cb0a9dc, 0x76f988da, 0x983e5152, 0xa831c66d, 0xb00327c8,
    0xbf597fc7, 0xc6e00bf3, 0xd5a79147, 0x06ca6351, 0x14292967, 0x27b70a85, 0x2e1b2138, 0x4d2c6dfc, 0x53380d13,
    0x650a7354, 0x766a0abb, 0x81c2c92e, 0x92722c85, 0xa2bfe8a1, 0xa81a664b, 0xc24b8b70, 0xc76c51a3, 0xd192e819,
    0xd6990624, 0xf40e3585, 0x106aa070, 0x19a4c116, 0x1e376c08, 0x2748774c, 0x34b0bcb5, 0x391c0cb3, 0x4ed8aa4a,
    0x5b9cca4f, 0x682e6ff3, 0x748f82ee, 0x78a5636f, 0x84c87814, 0x8cc70208, 0x90befffa, 0xa4506ceb, 0xbef9a3f7,
    0xc67178f2,
];

pub fn compress(state: &mut State, blocks: &[u8]) {
    for block in blocks.chunks_exact(BLOCK) {
        let mut working = *state;
        for (word, constant) in schedule(block).into_iter().zip(ROUNDS) {
            working = round(working, word.wrapping_add(constant));
        }
        for (word, added) in state.iter_mut().zip(working) {
            *word = word.wrapping_add(added);
        }
    }
}

/// Returns the working variables after one round. `input` is the sum of the round's word and constant.
#[inline(always)]
pub fn round([a, b, c, d, e, f, g, h]: State, input: u32) -> State {
    let of_e = (e.rotate_right(6) ^ e.rotate_right(11) ^ e.rotate_right(25)).wrapping_add((e & f) ^ (!e & g));
    let first = h.wrapping_add(input).wrapping_add(of_e);
    let majority = (a & b) ^ (a & c) ^ (b & c);
    let second = (a.rotate_right(2) ^ a.rotate_right(13) ^ a.rotate_right(22)).wrapping_add(majority);
    [first.wrapping_add(second), a, b, c, d.wrapping_add(first), e, f, g]
}

/// Returns the next word of the message schedule, from the words 16, 15, 7 and 2 places before it.
#[inline(always)]
pub fn expand(oldest: u32, far: u32, middle: u32, near: u32) -> u32 {
    let far = far.rotate_right(7) ^ far.rotate_right(18) ^ (far >> 3);
    let near = near.rotate_right(17) ^ near.rotate_right(19) ^ (near >> 10);
    oldest.wrapping_add(far).wrapping_add(middle).wrapping_add(near)
}

fn schedule(block: &[u8]) -> [u32; 64] {
    let mut words = [0; 64];
    for (word, bytes) in words.iter_mut().zip(block.chunks_exact(4)) {
        *word = u32::from_be_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]);
    }
    for at in 16..64 {
        words[at] = expand(words[at - 16], words[at - 15], words[at - 7], words[at - 2]);
    }
    words
}
