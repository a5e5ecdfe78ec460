//! The SHA-256 of small files, and whether each begins as text.

use crate::boundary::{Arguments, Misuse, Parts};
use crate::scan::find;
use crate::sha256::Batch;
use crate::utf8;

/// Takes the files' bytes, one after another; their sizes; and how many bytes of each are its head.
///
/// Answers with their digests, and a byte for each: 1 where `is_text` of `glasslog_artifacts/datasets/readers/magic_bytes.py` is sure
/// to be true of its head.
pub fn describe_files(arguments: &mut Arguments) -> Result<Parts, Misuse> {
    let (mut rest, sizes, head_size) = (arguments.bytes()?, arguments.bytes()?, arguments.number()?);
    let (mut batch, mut texts) = (Batch::default(), Vec::new());
    for size in sizes.chunks_exact(8).flat_map(<[u8; 8]>::try_from).map(u64::from_ne_bytes) {
        let content = rest.get(..size as usize).ok_or("the files are cut short")?;
        batch.push(&[content]);
        texts.push(u8::from(begins_as_text(content, head_size)));
        rest = &rest[content.len()..];
    }
    Ok(vec![batch.finish().concat(), texts])
}

/// Judges the head with the rest of its last letter.
fn begins_as_text(content: &[u8], head_size: usize) -> bool {
    let head = &content[..find(content, head_size.min(content.len()), |byte| byte & 0xc0 != 0x80)];
    let is_control = |byte: u8| (byte < 0x09) | (byte.wrapping_sub(0x0e) < 0x1b - 0x0e);
    !head.is_empty() && find(head, 0, is_control) == head.len() && utf8::is_valid(head)
}
