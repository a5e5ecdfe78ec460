//! A value in a row, as a record has it (D3) and as a normal form does (D15). `arrow_rows.py` defines both.
//!
//! Where a function returns None, the row is Python's. No name of a member may begin with `$`.

use crate::arrow::{Column, Members};
use crate::canonical::{write_double, write_integer, write_string};
use crate::normal::{write_nothing, Normaliser};
use crate::records::Kind;
use crate::sha256::{Batch, Digest};
use crate::times::Time;
use crate::utf8;
use crate::words::Texts;

pub const RECORD_BYTES_MAX: usize = 16 << 20;
const TEXT_BYTES_MAX: usize = 1 << 20; // of bytes that are looked at as text
const WIDE_MARKS: [&[u8]; 3] = [b"\xff\xfe", b"\xfe\xff", b"\0\0\xfe\xff"];

#[derive(Clone, Copy)]
pub enum Value<'a> {
    Nothing,
    Flag(bool),
    Signed(i64),
    Unsigned(u64),
    /// A finite one.
    Double(f64),
    NotFinite(f64),
    /// Valid UTF-8.
    Text(&'a [u8]),
    Bytes(&'a [u8]),
    Time(Time),
    /// The items of a column from one place to another.
    List(&'a Column<'a>, usize, usize),
    /// What stands at one place in each of the members' columns.
    Object(&'a Members<'a>, usize),
}

/// Writes one record after another.
pub struct Writer {
    pub out: Vec<u8>,
    pub kind: Kind,
    pub texts: Option<Texts>,
}

impl Writer {
    pub fn new(texts: Option<Texts>) -> Self {
        Self { out: Vec::new(), kind: Kind::Json, texts }
    }

    pub fn begin(&mut self) {
        self.out.clear();
        self.kind = Kind::Json;
        self.texts.iter_mut().for_each(Texts::begin);
    }

    /// The record is whole, and its texts count.
    pub fn keep(&mut self) {
        self.texts.iter_mut().for_each(Texts::keep);
    }

    /// Writes a value that is a record by itself.
    pub fn write_alone(&mut self, value: Value) -> Option<Kind> {
        match value {
            Value::Text(text) => self.add_text(text)?,
            Value::Bytes(bytes) => self.add_if_text(bytes)?,
            _ => return self.write(value).map(|()| self.kind),
        }
        if let Value::Text(content) | Value::Bytes(content) = value {
            self.out.extend_from_slice(content.get(..=RECORD_BYTES_MAX).map_or(Some(content), |_| None)?);
        }
        Some(Kind::Bytes)
    }

    pub fn write(&mut self, value: Value) -> Option<()> {
        match value {
            Value::Text(text) => {
                write_string(&mut self.out, text);
                self.add_text(text)?;
            }
            Value::List(items, start, end) => {
                self.out.push(b'[');
                for at in start..end {
                    self.separate(at > start)?;
                    self.write(items.get(at)?)?;
                }
                self.out.push(b']');
            }
            Value::Object(members, at) => {
                self.out.push(b'{');
                for (place, (name, column)) in members.iter().enumerate() {
                    self.separate(place > 0)?;
                    write_string(&mut self.out, name);
                    self.out.push(b':');
                    self.write(column.get(at)?)?;
                }
                self.out.push(b'}');
            }
            Value::NotFinite(_) | Value::Bytes(_) | Value::Time(_) => self.write_typed(value)?,
            _ => value.write_word(&mut self.out),
        }
        Some(())
    }

    /// Writes a comma where one is due. None: the record is too long already.
    fn separate(&mut self, is_due: bool) -> Option<()> {
        if is_due {
            self.out.push(b',');
        }
        (self.out.len() <= RECORD_BYTES_MAX).then_some(())
    }

    /// Writes an object of one member, whose name tells the type.
    fn write_typed(&mut self, value: Value) -> Option<()> {
        self.kind = Kind::Typed;
        self.out.push(b'{');
        match value {
            Value::Bytes(bytes) => {
                self.out.extend_from_slice(b"\"$bytes\":\"");
                write_base64(&mut self.out, (bytes.len() <= RECORD_BYTES_MAX).then_some(bytes)?);
                self.out.push(b'"');
                self.add_if_text(bytes)?;
            }
            Value::NotFinite(number) => {
                self.out.extend_from_slice(b"\"$float\":");
                write_string(&mut self.out, spell_not_finite(number));
            }
            Value::Time(time) => time.write_member(&mut self.out),
            _ => return None,
        }
        if !matches!(value, Value::Bytes(_) | Value::Time(Time::Day(_))) {
            self.add_text(b"")?; // a text of one word: it counts as a text, and has no sequence
        }
        self.out.push(b'}');
        Some(())
    }

    #[inline(always)]
    fn add_text(&mut self, text: &[u8]) -> Option<()> {
        self.texts.as_mut().map_or(Some(()), |texts| texts.add(text))
    }

    fn add_if_text(&mut self, bytes: &[u8]) -> Option<()> {
        match &mut self.texts {
            Some(_) if WIDE_MARKS.iter().any(|mark| bytes.starts_with(mark)) => None,
            Some(texts) if is_text(bytes) => texts.add(bytes),
            _ => Some(()),
        }
    }
}

impl Value<'_> {
    /// Returns what tells the values of one column apart in the shape of a record.
    #[inline(always)]
    pub fn describe(self) -> u8 {
        match self {
            Self::Nothing => 0,
            Self::NotFinite(_) => 1,
            _ => 2,
        }
    }

    /// Writes what tells the shapes of records apart that are values of one column.
    pub fn describe_alone(self, shape: &mut Vec<u8>) -> Option<()> {
        shape.push(self.describe());
        match self {
            Self::Object(members, at) => {
                for (_, column) in members {
                    shape.push(column.get(at)?.describe());
                }
            }
            Self::Time(time) => shape.push(time.is_far().into()),
            _ => (),
        }
        Some(())
    }

    /// Writes null, a flag or a number.
    #[inline(always)]
    fn write_word(self, out: &mut Vec<u8>) {
        match self {
            Self::Flag(flag) => out.extend_from_slice(if flag { b"true" } else { b"false" }),
            Self::Signed(number) => write_integer(out, number.into()),
            Self::Unsigned(number) => write_integer(out, number.into()),
            Self::Double(number) => write_double(out, number),
            _ => out.extend_from_slice(b"null"),
        }
    }

    /// Writes the content of the normal form of a value that is a record by itself.
    pub fn write_normal_alone(self, normaliser: &mut Normaliser, out: &mut Vec<u8>) -> Option<()> {
        match self {
            Self::Bytes(bytes) if !says_text(bytes) => {
                out.push(0);
                out.extend_from_slice(&digest_bytes(bytes));
                Some(())
            }
            _ => self.write_normal(normaliser, out),
        }
    }

    pub fn write_normal(self, normaliser: &mut Normaliser, out: &mut Vec<u8>) -> Option<()> {
        match self {
            Self::Text(text) => normaliser.write_text(out, text)?,
            Self::Nothing => write_nothing(out),
            Self::NotFinite(number) if number.is_nan() => write_nothing(out),
            Self::NotFinite(number) => write_string(out, spell_not_finite(number)),
            Self::Bytes(bytes) if says_text(bytes) => normaliser.write_text(out, bytes)?,
            Self::Bytes(bytes) => {
                let digits = digest_bytes(bytes).map(|byte| [byte >> 4, byte & 15]).concat();
                out.extend_from_slice(b"{\"$sha256\":\"");
                out.extend(digits.into_iter().map(|digit| b"0123456789abcdef"[usize::from(digit)]));
                out.extend_from_slice(b"\"}");
            }
            Self::Time(time) => time.write_normal(out)?,
            Self::List(items, start, end) => {
                out.push(b'[');
                for at in start..end {
                    out.extend_from_slice(if at > start { b"," } else { b"" });
                    items.get(at)?.write_normal(normaliser, out)?;
                }
                out.push(b']');
            }
            Self::Object(members, at) => {
                let members = members.iter().map(|(name, column)| (*name, column));
                normaliser.write_object(out, members, |own, out, column| column.get(at)?.write_normal(own, out))?;
            }
            Self::Flag(_) | Self::Signed(_) | Self::Unsigned(_) | Self::Double(_) => {
                out.push(b'"');
                self.write_word(out);
                out.push(b'"');
            }
        }
        Some(())
    }
}

fn is_text(bytes: &[u8]) -> bool {
    !bytes.contains(&0) && utf8::is_valid(bytes)
}

fn says_text(bytes: &[u8]) -> bool {
    bytes.len() <= TEXT_BYTES_MAX && is_text(bytes)
}

fn digest_bytes(bytes: &[u8]) -> Digest {
    let mut batch = Batch::default();
    batch.push(&[Kind::Bytes.prefix(), bytes]);
    batch.finish()[0]
}

fn spell_not_finite(number: f64) -> &'static [u8] {
    match number {
        f64::INFINITY => b"inf",
        f64::NEG_INFINITY => b"-inf",
        _ => b"nan",
    }
}

/// Writes bytes in Base64 with padding (RFC 4648).
fn write_base64(out: &mut Vec<u8>, bytes: &[u8]) {
    const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let spell = |[a, b, c]: [u8; 3]| {
        [18, 12, 6, 0].map(|shift| LETTERS[(u32::from_be_bytes([0, a, b, c]) >> shift) as usize & 63])
    };
    let (start, threes) = (out.len(), bytes.chunks_exact(3));
    out.resize(start + 4 * threes.len(), 0);
    for (four, three) in out[start..].chunks_exact_mut(4).zip(threes.clone()) {
        four.copy_from_slice(&spell([three[0], three[1], three[2]]));
    }
    match *threes.remainder() {
        [a] => out.extend(spell([a, 0, 0])[..2].iter().chain(b"==")),
        [a, b] => out.extend(spell([a, b, 0])[..3].iter().chain(b"=")),
        _ => (),
    }
}
