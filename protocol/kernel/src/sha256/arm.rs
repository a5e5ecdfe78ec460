//! The compression function with the SHA-2 instructions of ARMv8.

use super::portable::ROUNDS;
use super::{State, BLOCK};
use std::arch::aarch64::*;

pub const NAME: &str = "ARMv8";

pub fn is_here() -> bool {
    std::arch::is_aarch64_feature_detected!("sha2")
}

/// Compresses as many blocks of each message, in step: a round waits for the one before it, but not for another's.
///
/// # Safety
/// `is_here` is true.
#[target_feature(enable = "sha2")]
pub unsafe fn compress<const N: usize>(states: &mut [State; N], blocks: [&[u8]; N]) {
    // SAFETY: the caller promises the instructions; each load and store is of a slice of 16 bytes.
    unsafe {
        let (mut abcd, mut efgh) = ([vdupq_n_u32(0); N], [vdupq_n_u32(0); N]);
        for lane in 0..N {
            (abcd[lane], efgh[lane]) = (vld1q_u32(states[lane][..4].as_ptr()), vld1q_u32(states[lane][4..].as_ptr()));
        }
        for at in (0..blocks[0].len()).step_by(BLOCK) {
            let before = (abcd, efgh);
            let mut words = [[vdupq_n_u32(0); 4]; N];
            for lane in 0..N {
                for (four, bytes) in words[lane].iter_mut().zip(blocks[lane][at..at + BLOCK].chunks_exact(16)) {
                    *four = vreinterpretq_u32_u8(vrev32q_u8(vld1q_u8(bytes.as_ptr())));
                }
            }
            for constants in ROUNDS.chunks_exact(4) {
                for lane in 0..N {
                    let [first, second, third, last] = words[lane];
                    let sum = vaddq_u32(first, vld1q_u32(constants.as_ptr()));
                    (abcd[lane], efgh[lane]) =
                        (vsha256hq_u32(abcd[lane], efgh[lane], sum), vsha256h2q_u32(efgh[lane], abcd[lane], sum));
                    words[lane] = [second, third, last, vsha256su1q_u32(vsha256su0q_u32(first, second), third, last)];
                }
            }
            for lane in 0..N {
                abcd[lane] = vaddq_u32(abcd[lane], before.0[lane]);
                efgh[lane] = vaddq_u32(efgh[lane], before.1[lane]);
            }
        }
        for lane in 0..N {
            vst1q_u32(states[lane][..4].as_mut_ptr(), abcd[lane]);
            vst1q_u32(states[lane][4..].as_mut_ptr(), efgh[lane]);
        }
    }
}
