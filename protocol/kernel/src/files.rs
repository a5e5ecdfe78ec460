//! What is wanted of files beside their records: their SHA-256, two at a time, and whether they begin as text.

use crate::boundary::{Arguments, Misuse, Parts};
use crate::scan::find;
use crate::sha256::{to_digest, Batch, Engine, State, BLOCK, START};
use crate::utf8;

/// Takes one or two messages: of each its state, or nothing at its start, and its next whole blocks.
///
/// Answers with their states. Behind a message's padding, its state is its digest.
pub fn continue_messages(arguments: &mut Arguments) -> Result<Parts, Misuse> {
    let engine = Engine::best();
    let mut lanes = vec![read_lane(arguments)?];
    if !arguments.is_empty() {
        lanes.push(read_lane(arguments)?);
    }
    if let [(first, some), (second, others)] = &mut lanes[..] {
        let (size, mut states) = (some.len().min(others.len()), [*first, *second]);
        engine.compress(&mut states, [&some[..size], &others[..size]]);
        (*first, *some, *second, *others) = (states[0], &some[size..], states[1], &others[size..]);
    }
    let finish = |(state, rest)| {
        let mut alone = [state];
        engine.compress(&mut alone, [rest]);
        to_digest(&alone[0]).to_vec()
    };
    Ok(lanes.into_iter().map(finish).collect())
}

fn read_lane<'a>(arguments: &mut Arguments<'a>) -> Result<(State, &'a [u8]), Misuse> {
    let (written, blocks, mut state) = (arguments.bytes()?, arguments.bytes()?, START);
    if ![0, 32].contains(&written.len()) || blocks.len() % BLOCK != 0 {
        return Err("that is no state with whole blocks");
    }
    for (word, bytes) in state.iter_mut().zip(written.chunks_exact(4)) {
        *word = u32::from_be_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]);
    }
    Ok((state, blocks))
}

/// Takes the files' bytes, one after another; their sizes; and how many bytes of each are its head.
///
/// Answers with their digests, and a byte for each: 1 where `is_text` of `glasslog_lab/datasets/signatures.py` is sure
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
