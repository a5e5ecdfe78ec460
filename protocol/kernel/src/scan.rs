//! Looks through bytes sixteen at a time.

pub const WIDTH: usize = 16;

/// Returns a bit for each byte that is wanted, the first byte's lowest.
///
/// `wanted` should join comparisons by `|` and `&`: the compiler then makes one instruction of each.
#[inline(always)]
pub fn mark(bytes: &[u8; WIDTH], wanted: impl Fn(u8) -> bool) -> u32 {
    let mut marks = [0; WIDTH];
    for at in 0..WIDTH {
        marks[at] = if wanted(bytes[at]) { 0xff } else { 0 };
    }
    gather(marks)
}

#[cfg(target_arch = "x86_64")]
#[inline(always)]
fn gather(marks: [u8; WIDTH]) -> u32 {
    use std::arch::x86_64::{_mm_loadu_si128, _mm_movemask_epi8};
    // SAFETY: every x86-64 has SSE2, and the load is of these 16 bytes.
    unsafe { _mm_movemask_epi8(_mm_loadu_si128(marks.as_ptr().cast())) as u32 }
}

#[cfg(not(target_arch = "x86_64"))]
#[inline(always)]
fn gather(marks: [u8; WIDTH]) -> u32 {
    // The product has the lowest bit of each of eight bytes in its highest byte.
    let eight = |half: u64| ((half & 0x0101_0101_0101_0101).wrapping_mul(0x0102_0408_1020_4080) >> 56) as u32;
    let all = u128::from_le_bytes(marks);
    eight(all as u64) | eight((all >> 64) as u64) << 8
}

/// Returns the bytes from a place on, where there are enough.
#[inline(always)]
pub fn window(bytes: &[u8], at: usize) -> Option<&[u8; WIDTH]> {
    bytes.get(at..at + WIDTH)?.try_into().ok()
}

/// Returns the place of the first byte from `at` on that is wanted, or the length where none is.
#[inline(always)]
pub fn find(bytes: &[u8], mut at: usize, wanted: impl Fn(u8) -> bool + Copy) -> usize {
    while let Some(some) = window(bytes, at) {
        match mark(some, wanted) {
            0 => at += WIDTH,
            marks => return at + marks.trailing_zeros() as usize,
        }
    }
    while at < bytes.len() && !wanted(bytes[at]) {
        at += 1;
    }
    at
}
