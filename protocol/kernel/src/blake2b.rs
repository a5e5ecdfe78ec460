//! BLAKE2b (RFC 7693) with a key of 32 bytes and a digest of 8, by which a word has its number (H2).

const BLOCK: usize = 128;
const START: [u64; 8] = [
    0x6a09_e667_f3bc_c908,
    0xbb67_ae85_84ca_a73b,
    0x3c6e_f372_fe94_f82b,
    0xa54f_f53a_5f1d_36f1,
    0x510e_527f_ade6_82d1,
    0x9b05_688c_2b3e_6c1f,
    0x1f83_d9ab_fb41_bd6b,
    0x5be0_cd19_137e_2179,
];
const PARAMETERS: u64 = 0x0101_2008; // one leaf, and the sizes of key and digest

/// For each round, the order in which it takes the words of a block: a digit each.
const ORDERS: [u64; 10] = [
    0x0123_4567_89ab_cdef,
    0xea48_9fd6_1c02_b753,
    0xb8c0_52fd_ae36_7194,
    0x7931_dcbe_265a_40f8,
    0x9057_24af_e1bc_683d,
    0x2c6a_0b83_4d75_fe19,
    0xc51f_ed4a_0763_928b,
    0xdb7e_c139_50f4_862a,
    0x6fe9_b308_c2d7_14a5,
    0xa284_7615_fb9e_3cd0,
];

/// The state behind the block that a key is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Keyed([u64; 8]);

impl Keyed {
    pub fn new(key: &[u8; 32]) -> Self {
        let mut state = START;
        state[0] ^= PARAMETERS;
        compress(&mut state, key, BLOCK, false);
        Self(state)
    }

    /// Returns the digest of a message that is not empty, read as a big-endian number.
    pub fn hash(&self, message: &[u8]) -> u64 {
        let (mut state, mut taken) = (self.0, BLOCK);
        for block in message.chunks(BLOCK) {
            taken += block.len();
            compress(&mut state, block, taken, taken == BLOCK + message.len());
        }
        state[0].swap_bytes()
    }
}

fn compress(state: &mut [u64; 8], bytes: &[u8], taken: usize, is_last: bool) {
    let mut block = [0; BLOCK];
    block[..bytes.len()].copy_from_slice(bytes);
    let words: [u64; 16] = std::array::from_fn(|at| u64::from_le_bytes(std::array::from_fn(|by| block[8 * at + by])));
    let mut work: [u64; 16] = std::array::from_fn(|at| if at < 8 { state[at] } else { START[at - 8] });
    work[12] ^= taken as u64;
    work[14] ^= if is_last { u64::MAX } else { 0 };
    // Written out, so that every index is known to the compiler.
    macro_rules! rounds {
        ($($round:literal)*) => { $(stir_all(&mut work, &words, ORDERS[$round]);)* };
    }
    rounds!(0 1 2 3 4 5 6 7 8 9 0 1);
    for at in 0..8 {
        state[at] ^= work[at] ^ work[at + 8];
    }
}

/// One round: the four columns, then the four diagonals.
#[inline(always)]
fn stir_all(work: &mut [u64; 16], words: &[u64; 16], order: u64) {
    let two = |step: u32| [60, 56].map(|shift| words[(order >> (shift - 8 * step)) as usize & 15]);
    stir(work, [0, 4, 8, 12], two(0));
    stir(work, [1, 5, 9, 13], two(1));
    stir(work, [2, 6, 10, 14], two(2));
    stir(work, [3, 7, 11, 15], two(3));
    stir(work, [0, 5, 10, 15], two(4));
    stir(work, [1, 6, 11, 12], two(5));
    stir(work, [2, 7, 8, 13], two(6));
    stir(work, [3, 4, 9, 14], two(7));
}

#[inline(always)]
fn stir(work: &mut [u64; 16], [a, b, c, d]: [usize; 4], [first, second]: [u64; 2]) {
    for (word, turn_d, turn_b) in [(first, 32, 24), (second, 16, 63)] {
        work[a] = work[a].wrapping_add(work[b]).wrapping_add(word);
        work[d] = (work[d] ^ work[a]).rotate_right(turn_d);
        work[c] = work[c].wrapping_add(work[d]);
        work[b] = (work[b] ^ work[c]).rotate_right(turn_b);
    }
}
