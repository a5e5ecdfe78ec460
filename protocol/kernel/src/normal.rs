//! The normal form of a record (D15), as canonical JSON. `glasslog_artifacts/datasets/record_digests.py` defines it.
//!
//! Every text that is given has to be valid UTF-8 (`utf8::is_valid`). Where a function returns None, the record is
//! Python's, and what was written is of no use. A list is `[`, the normal forms of all its items between commas, `]`.

use crate::boundary::{Arguments, Misuse, Parts};
use crate::canonical::{compare_names, needs_escape, read_string, write_double, write_escape, write_string, Number};
use crate::scan::{mark, window, WIDTH};
use crate::unicode::{Traits, Unicode};
use crate::utf8;
use std::sync::Arc;

const NUMBER_BYTES_MAX: usize = 40;
const INTEGER_BYTES_MAX: usize = 20;

/// Writes the normal form of null.
pub fn write_nothing(out: &mut Vec<u8>) {
    out.extend_from_slice(b"\"\"");
}

/// Writes the normal form of a number or a flag, which is given as canonical JSON.
pub fn write_word(out: &mut Vec<u8>, canonical: &[u8]) {
    out.push(b'"');
    out.extend_from_slice(canonical);
    out.push(b'"');
}

/// Whether a normal form is one that an object leaves out.
pub fn is_nothing(normal: &[u8]) -> bool {
    matches!(normal, b"\"\"" | b"[]" | b"{}")
}

pub struct Normaliser {
    unicode: Arc<Unicode>,
    composed: Vec<u8>,
}

impl Normaliser {
    /// Takes what `glasslog_kernel.text_normalization.describe_unicode` returns.
    pub fn new(description: &[u8]) -> Result<Self, Misuse> {
        Ok(Self { unicode: Unicode::of(description)?, composed: Vec::new() })
    }

    /// Writes the normal form of a text, with its quotation marks.
    pub fn write_text(&mut self, out: &mut Vec<u8>, text: &[u8]) -> Option<()> {
        out.push(b'"');
        let start = out.len();
        if write_words::<false>(out, text, &self.unicode).is_none() {
            out.truncate(start);
            self.composed.clear();
            self.unicode.compose(&mut self.composed, text)?;
            write_words::<true>(out, &self.composed, &self.unicode)?;
        }
        if out.len() - start <= NUMBER_BYTES_MAX {
            respell(out, start);
        }
        out.push(b'"');
        Some(())
    }

    /// Writes the normal form of an object, whose members come in canonical order: each a name, and what `write` writes
    /// the normal form of its value by.
    pub fn write_object<'a, T>(
        &mut self,
        out: &mut Vec<u8>,
        members: impl Iterator<Item = (&'a [u8], T)> + Clone,
        mut write: impl FnMut(&mut Self, &mut Vec<u8>, T) -> Option<()>,
    ) -> Option<()> {
        if !members.clone().all(|(name, _)| self.is_normal(out, name)) {
            return self.write_renamed(out, members, write);
        }
        out.push(b'{');
        let first = out.len();
        for (name, value) in members {
            let start = out.len();
            if start > first {
                out.push(b',');
            }
            write_string(out, name);
            out.push(b':');
            let value_start = out.len();
            write(self, out, value)?;
            if is_nothing(&out[value_start..]) {
                out.truncate(start);
            }
        }
        out.push(b'}');
        Some(())
    }

    /// Whether a name is sure to be its own normal form; the end of `room` is used, and left as it was.
    #[inline]
    fn is_normal(&mut self, room: &mut Vec<u8>, name: &[u8]) -> bool {
        if matches!(name, [b'_' | b'a'..=b'z', ..]) && name.iter().all(|byte| matches!(byte, b'0'..=b'9' | b'_'..=b'z'))
        {
            return true;
        }
        let start = room.len();
        let same = self.write_text(room, name).is_some() && room[start + 1..room.len() - 1] == *name;
        let escaped = name.iter().copied().any(needs_escape);
        room.truncate(start);
        same && !escaped
    }

    /// Names become their normal forms too, unless two would become one.
    #[cold]
    fn write_renamed<'a, T>(
        &mut self,
        out: &mut Vec<u8>,
        members: impl Iterator<Item = (&'a [u8], T)>,
        mut write: impl FnMut(&mut Self, &mut Vec<u8>, T) -> Option<()>,
    ) -> Option<()> {
        let mut said = Vec::new();
        for (name, value) in members {
            let (mut written, mut normal_name, mut normal) = (Vec::new(), Vec::new(), Vec::new());
            write(self, &mut normal, value)?;
            if !is_nothing(&normal) {
                self.write_text(&mut written, name)?;
                read_string(&mut normal_name, &written);
                said.push((name, normal_name, normal));
            }
        }
        let mut members: Vec<_> = said.iter().map(|(_, name, normal)| (&name[..], normal)).collect();
        members.sort_by(|one, other| compare_names(one.0, other.0));
        if members.windows(2).any(|pair| pair[0].0 == pair[1].0) {
            members = said.iter().map(|(name, _, normal)| (*name, normal)).collect();
        }
        out.push(b'{');
        for (place, (name, normal)) in members.into_iter().enumerate() {
            if place > 0 {
                out.push(b',');
            }
            write_string(out, name);
            out.push(b':');
            out.extend_from_slice(normal);
        }
        out.push(b'}');
        Some(())
    }
}

/// Writes the words of a text with one space between them, escaped. None: it is not sure to be in NFC.
fn write_words<const COMPOSED: bool>(out: &mut Vec<u8>, text: &[u8], unicode: &Unicode) -> Option<()> {
    let (start, mut at) = (out.len(), 0);
    while at < text.len() {
        let end = pass_words::<COMPOSED>(text, at, unicode)?;
        out.extend_from_slice(&text[at..end]);
        if end == text.len() {
            break;
        }
        let (code, next) = utf8::read(text, end);
        if !unicode.traits(code)?.is_space() {
            write_escape(out, text[end]);
        } else if out.len() > start && out.last() != Some(&b' ') {
            out.push(b' ');
        }
        at = next;
    }
    if out.len() > start && out.last() == Some(&b' ') {
        out.pop();
    }
    Some(())
}

/// Returns where the next character is that needs an escape, or is white space but for one space behind a word.
#[inline(always)]
fn pass_words<const COMPOSED: bool>(text: &[u8], start: usize, unicode: &Unicode) -> Option<usize> {
    let (mut at, mut before, mut behind_space) = (start, Traits::default(), true);
    while let Some(&byte) = text.get(at) {
        if !byte.is_ascii() {
            let (code, end) = utf8::read(text, at);
            let traits = unicode.traits(code)?;
            if !COMPOSED && !traits.stays_behind(before) {
                return None;
            }
            if traits.is_space() {
                break;
            }
            (at, before, behind_space) = (end, traits, false);
            continue;
        }
        if needs_escape(byte) || (byte == b' ' && behind_space) {
            break;
        }
        (at, before, behind_space) = (at + 1, Traits::default(), byte == b' ');
        while let Some(some) = window(text, at).filter(|some| some[0].is_ascii()) {
            let spaces = mark(some, |byte| byte == b' ') << 1 | u32::from(behind_space);
            let odd = mark(some, |byte| needs_escape(byte) | !byte.is_ascii()) | spaces & spaces >> 1;
            if odd != 0 {
                at += odd.trailing_zeros() as usize;
                behind_space = text[at - 1] == b' ';
                break;
            }
            (at, behind_space) = (at + WIDTH, spaces >> WIDTH != 0);
        }
    }
    Some(at)
}

/// Where what is written from `start` on is a number or a flag, writes it in its one spelling.
#[inline]
fn respell(out: &mut Vec<u8>, start: usize) {
    let text = &mut out[start..];
    if text.eq_ignore_ascii_case(b"true") || text.eq_ignore_ascii_case(b"false") {
        return text.make_ascii_lowercase();
    }
    let Some(number) = Number::read(text).filter(|number| number.text.len() == text.len()) else { return };
    if number.is_integer() && text.len() <= INTEGER_BYTES_MAX && text != b"-0" {
        return;
    }
    if let Some(size) = number.measure_canonical() {
        return out.truncate(start + size);
    }
    let double = number.to_double();
    if double.is_finite() {
        out.truncate(start);
        write_double(out, double);
    }
}

/// Takes a list of texts, and a description of Unicode; answers with their normal forms, an empty one where it has none.
pub fn normalise_texts(arguments: &mut Arguments) -> Result<Parts, Misuse> {
    let (texts, mut normaliser) = (arguments.list()?, Normaliser::new(arguments.bytes()?)?);
    let mut normalise = |text: &[u8]| {
        let mut out = Vec::new();
        utf8::is_valid(text).then(|| normaliser.write_text(&mut out, text))?.map(|()| out)
    };
    Ok(texts.into_iter().map(|text| normalise(text).unwrap_or_default()).collect())
}
