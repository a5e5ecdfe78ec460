//! UTF-8 as Python reads it, judged as fast in every script.

use crate::scan::{window, WIDTH};

const STRIDE: usize = 4 * WIDTH;

/// Whether bytes are UTF-8: no surrogate, nothing past U+10FFFF, nothing longer than it has to be.
pub fn is_valid(bytes: &[u8]) -> bool {
    // Each byte is judged with the three before it. Zeros stand before the first byte and behind the last.
    let padded = |start: usize| {
        let mut room = [0; 3 + STRIDE];
        let some = &bytes[start.saturating_sub(3)..bytes.len().min(start + STRIDE)];
        room[3usize.saturating_sub(start)..][..some.len()].copy_from_slice(some);
        follows_rightly(&room)
    };
    (0..=bytes.len()).step_by(STRIDE).all(|start| match bytes.get(start.wrapping_sub(3)..start + STRIDE) {
        Some(some) => follows_rightly(some),
        None => padded(start),
    })
}

/// Judges all bytes but the first three. It has no branch for a byte, so that the compiler takes sixteen at a time.
#[inline(always)]
fn follows_rightly(bytes: &[u8]) -> bool {
    bytes.is_ascii()
        || (0..STRIDE).step_by(WIDTH).all(|start| {
            let [third, second, first, own] = [0, 1, 2, 3].map(|at| window(bytes, start + at).expect("a whole stride"));
            let mut wrong = false;
            for at in 0..WIDTH {
                let (before, byte) = (first[at], own[at]);
                let has_to_continue = (before >= 0xc0) | (second[at] >= 0xe0) | (third[at] >= 0xf0);
                let too_long =
                    (before & 0xfe == 0xc0) | (before == 0xe0) & (byte < 0xa0) | (before == 0xf0) & (byte < 0x90);
                let no_character =
                    (before == 0xed) & (byte > 0x9f) | (before == 0xf4) & (byte > 0x8f) | (before > 0xf4);
                wrong |= (has_to_continue != (byte & 0xc0 == 0x80)) | too_long | no_character;
            }
            !wrong
        })
}

/// Returns the code point that begins at a place in valid UTF-8, and where it ends.
#[inline(always)]
pub fn read(text: &[u8], at: usize) -> (u32, usize) {
    let (first, more) = (u32::from(text[at]), |next: usize| u32::from(text[at + next] & 0x3f));
    match first {
        0..=0x7f => (first, at + 1),
        0x80..=0xdf => ((first & 0x1f) << 6 | more(1), at + 2),
        0xe0..=0xef => ((first & 0x0f) << 12 | more(1) << 6 | more(2), at + 3),
        _ => ((first & 0x07) << 18 | more(1) << 12 | more(2) << 6 | more(3), at + 4),
    }
}

/// Writes a code point that is no surrogate.
#[inline(always)]
pub fn write(out: &mut Vec<u8>, code: u32) {
    let more = |shift: u32| 0x80 | (code >> shift) as u8 & 0x3f;
    match code {
        0..=0x7f => out.push(code as u8),
        0x80..=0x7ff => out.extend_from_slice(&[0xc0 | (code >> 6) as u8, more(0)]),
        0x800..=0xffff => out.extend_from_slice(&[0xe0 | (code >> 12) as u8, more(6), more(0)]),
        _ => out.extend_from_slice(&[0xf0 | (code >> 18) as u8, more(12), more(6), more(0)]),
    }
}
