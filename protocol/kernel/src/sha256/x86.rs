//! The compression function with the SHA extensions of x86-64.

use super::portable::ROUNDS;
use super::{State, BLOCK};
use std::arch::x86_64::*;

pub const NAME: &str = "SHA-NI";

pub fn is_here() -> bool {
    is_x86_feature_detected!("sha") && is_x86_feature_detected!("sse4.1")
}

/// Compresses as many blocks of each message, in step: a round waits for the one before it, but not for another's.
///
/// # Safety
/// `is_here` is true.
#[target_feature(enable = "sha,sse4.1")]
pub unsafe fn compress<const N: usize>(states: &mut [State; N], blocks: [&[u8]; N]) {
    // SAFETY: the caller promises the instructions; each load and store is of a slice of 16 bytes.
    unsafe {
        let big_endian = _mm_set_epi8(12, 13, 14, 15, 8, 9, 10, 11, 4, 5, 6, 7, 0, 1, 2, 3);
        let (mut abef, mut cdgh) = ([_mm_setzero_si128(); N], [_mm_setzero_si128(); N]);
        for lane in 0..N {
            let badc = _mm_shuffle_epi32(_mm_loadu_si128(states[lane][..4].as_ptr().cast()), 0xb1);
            let fehg = _mm_shuffle_epi32(_mm_loadu_si128(states[lane][4..].as_ptr().cast()), 0xb1);
            (abef[lane], cdgh[lane]) = (_mm_unpacklo_epi64(fehg, badc), _mm_unpackhi_epi64(fehg, badc));
        }
        for at in (0..blocks[0].len()).step_by(BLOCK) {
            let before = (abef, cdgh);
            let mut words = [[_mm_setzero_si128(); 4]; N];
            for lane in 0..N {
                for (four, bytes) in words[lane].iter_mut().zip(blocks[lane][at..at + BLOCK].chunks_exact(16)) {
                    *four = _mm_shuffle_epi8(_mm_loadu_si128(bytes.as_ptr().cast()), big_endian);
                }
            }
            // Written out, so that the words stay in registers.
            macro_rules! four_rounds_each {
                ($($step:literal)*) => {$(
                    let constants = _mm_loadu_si128(ROUNDS[4 * $step..][..4].as_ptr().cast());
                    for lane in 0..N {
                        let [first, second, third, last] = words[lane];
                        let sum = _mm_add_epi32(first, constants);
                        cdgh[lane] = _mm_sha256rnds2_epu32(cdgh[lane], abef[lane], sum);
                        abef[lane] = _mm_sha256rnds2_epu32(abef[lane], cdgh[lane], _mm_shuffle_epi32(sum, 0x0e));
                        let begun = _mm_add_epi32(_mm_sha256msg1_epu32(first, second), _mm_alignr_epi8(last, third, 4));
                        words[lane] = [second, third, last, _mm_sha256msg2_epu32(begun, last)];
                    }
                )*};
            }
            four_rounds_each!(0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15);
            for lane in 0..N {
                abef[lane] = _mm_add_epi32(abef[lane], before.0[lane]);
                cdgh[lane] = _mm_add_epi32(cdgh[lane], before.1[lane]);
            }
        }
        for lane in 0..N {
            let (badc, fehg) = (_mm_unpackhi_epi64(abef[lane], cdgh[lane]), _mm_unpacklo_epi64(abef[lane], cdgh[lane]));
            _mm_storeu_si128(states[lane][..4].as_mut_ptr().cast(), _mm_shuffle_epi32(badc, 0xb1));
            _mm_storeu_si128(states[lane][4..].as_mut_ptr().cast(), _mm_shuffle_epi32(fehg, 0xb1));
        }
    }
}
