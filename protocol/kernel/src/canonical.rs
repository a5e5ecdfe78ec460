//! Texts and numbers as canonical JSON has them: RFC 8785, with integers of 64 bits kept exact (D3).

use crate::scan::find;
use std::cmp::Ordering;
use std::io::{Cursor, Write};

const EXACT_DIGITS: usize = 15; // no two numbers of so many digits are one double

/// Whether a byte cannot stand as it is between quotation marks.
#[inline(always)]
pub fn needs_escape(byte: u8) -> bool {
    (byte < 0x20) | (byte == b'"') | (byte == b'\\')
}

/// Writes a text, which the caller knows to be UTF-8, between quotation marks.
pub fn write_string(out: &mut Vec<u8>, text: &[u8]) {
    out.push(b'"');
    let mut at = 0;
    loop {
        let end = find(text, at, needs_escape);
        out.extend_from_slice(&text[at..end]);
        let Some(&byte) = text.get(end) else { break };
        write_escape(out, byte);
        at = end + 1;
    }
    out.push(b'"');
}

/// Writes a byte that `needs_escape`.
#[inline]
pub fn write_escape(out: &mut Vec<u8>, byte: u8) {
    let letter = match byte {
        b'"' | b'\\' => byte,
        0x08 => b'b',
        b'\t' => b't',
        b'\n' => b'n',
        0x0c => b'f',
        b'\r' => b'r',
        _ => {
            let low = b"0123456789abcdef"[usize::from(byte & 15)];
            return out.extend_from_slice(&[b'\\', b'u', b'0', b'0', b'0' + (byte >> 4), low]);
        }
    };
    out.extend_from_slice(&[b'\\', letter]);
}

/// Writes the text that `write_string` made these bytes of.
pub fn read_string(out: &mut Vec<u8>, written: &[u8]) {
    let (text, mut at) = (&written[1..written.len() - 1], 0);
    loop {
        let end = find(text, at, |byte| byte == b'\\');
        out.extend_from_slice(&text[at..end]);
        let Some((code, next)) = read_escape(text, end) else { break };
        out.push(code as u8);
        at = next;
    }
}

/// Returns the UTF-16 code unit that an escape of JSON at this place stands for, and where the escape ends.
#[inline(always)]
pub fn read_escape(text: &[u8], at: usize) -> Option<(u32, usize)> {
    let byte = match *text.get(at..)? {
        [b'\\', b'u', a, b, c, d, ..] => {
            let code = [a, b, c, d].iter().fold(0, |code, &digit| code << 4 | HEXADECIMAL[usize::from(digit)]);
            return (code <= 0xffff).then_some((code, at + 6));
        }
        [b'\\', byte @ (b'"' | b'\\' | b'/'), ..] => byte,
        [b'\\', b'b', ..] => 0x08,
        [b'\\', b't', ..] => b'\t',
        [b'\\', b'n', ..] => b'\n',
        [b'\\', b'f', ..] => 0x0c,
        [b'\\', b'r', ..] => b'\r',
        _ => return None,
    };
    Some((byte.into(), at + 2))
}

/// The value of each digit; of other bytes, more than four digits can say.
static HEXADECIMAL: [u32; 256] = {
    let (mut values, mut byte) = ([1 << 16; 256], 0);
    while byte < values.len() {
        if let Some(value) = (byte as u8 as char).to_digit(16) {
            values[byte] = value;
        }
        byte += 1;
    }
    values
};

/// Compares names of members, in UTF-8 and without escapes, by their UTF-16 code units.
#[inline]
pub fn compare_names(one: &[u8], other: &[u8]) -> Ordering {
    // U+E000 to U+FFFF, which begin with these two bytes, stand behind all that takes a surrogate pair.
    let rank = |byte: u8| if matches!(byte, 0xee | 0xef) { byte + 0x10 } else { byte };
    match one.iter().zip(other).find(|(a, b)| a != b) {
        Some((&a, &b)) => rank(a).cmp(&rank(b)),
        None => one.len().cmp(&other.len()),
    }
}

/// Writes an integer of at most 64 bits, with a sign or without.
pub fn write_integer(out: &mut Vec<u8>, number: i128) {
    if number < 0 {
        out.push(b'-');
    }
    out.extend_from_slice(spell(number.unsigned_abs() as u64, &mut [0; 20]));
}

fn spell(mut number: u64, digits: &mut [u8; 20]) -> &[u8] {
    let mut at = digits.len();
    loop {
        at -= 1;
        digits[at] = b'0' + (number % 10) as u8;
        number /= 10;
        if number == 0 {
            return &digits[at..];
        }
    }
}

/// Writes a finite double as ECMAScript does (ECMA-262, Number::toString).
pub fn write_double(out: &mut Vec<u8>, number: f64) {
    assert!(number.is_finite());
    if number == 0.0 {
        return out.push(b'0');
    }
    if number < 0.0 {
        out.push(b'-');
    }
    let (digits, exponent) = find_few(number.abs()).unwrap_or_else(|| find_shortest(number.abs()));
    let mut room = [0; 20];
    let digits = spell(digits, &mut room);
    let count = digits.len() as i32;
    let point = count + exponent; // the value is 0.digits times ten to this
    if (count..=21).contains(&point) {
        out.extend_from_slice(digits);
        out.resize(out.len() + exponent as usize, b'0');
    } else if (1..=21).contains(&point) {
        write_parted(out, digits, point as usize);
    } else if (-5..=0).contains(&point) {
        out.extend_from_slice(&b"0.00000"[..(2 - point) as usize]);
        out.extend_from_slice(digits);
    } else {
        write_parted(out, digits, 1);
        out.extend_from_slice(if point > 0 { b"e+" } else { b"e" });
        write_integer(out, (point - 1).into());
    }
}

fn write_parted(out: &mut Vec<u8>, digits: &[u8], point: usize) {
    out.extend_from_slice(&digits[..point]);
    if point < digits.len() {
        out.push(b'.');
        out.extend_from_slice(&digits[point..]);
    }
}

/// Returns what `find_shortest` does, for a double of usual size that `EXACT_DIGITS` are enough for.
#[inline]
fn find_few(number: f64) -> Option<(u64, i32)> {
    const POWERS: [f64; 23] = {
        let (mut powers, mut at) = ([1.0; 23], 1);
        while at < powers.len() {
            powers[at] = 10u128.pow(at as u32) as f64; // a double holds each exactly
            at += 1;
        }
        powers
    };
    let doublings = (number.to_bits() >> 52) as i32 - 1022; // it is less than two to this
    let mut decimals = EXACT_DIGITS as i32 - 1 - ((doublings * 1233) >> 12); // by the logarithm of 2
    let power = *POWERS.get(usize::try_from(decimals).ok()?)?;
    let mut digits = (number * power + 0.5) as i64;
    // The quotient of two exact doubles is rounded as the text with these digits is when it is read.
    (digits < 10i64.pow(EXACT_DIGITS as u32) && digits as f64 / power == number).then_some(())?;
    for (zeros, ten) in [(8, 100_000_000), (4, 10_000), (2, 100), (1, 10)] {
        if digits % ten == 0 {
            (digits, decimals) = (digits / ten, decimals - zeros);
        }
    }
    Some((digits as u64, -decimals))
}

/// Returns the fewest digits that are read as this positive double, and the power of ten that they are multiplied by.
fn find_shortest(number: f64) -> (u64, i32) {
    let mut text = Cursor::new([0; 32]);
    write!(text, "{number:e}").expect("a double has at most 17 digits");
    let text = &text.get_ref()[..text.position() as usize];
    let mark = find(text, 0, |byte| byte == b'e');
    let read = |part: &[u8]| {
        part.iter().filter(|byte| byte.is_ascii_digit()).fold(0, |sum, byte| 10 * sum + u64::from(byte - b'0'))
    };
    let power = read(&text[mark..]) as i32 * if text[mark + 1] == b'-' { -1 } else { 1 };
    let (digits, exponent) = (read(&text[..mark]), power - mark.saturating_sub(2) as i32);
    (find_even(number, digits, exponent).unwrap_or(digits), exponent)
}

/// Where a double lies half-way between two shortest texts, Rust takes the upper, and ECMAScript the even one.
fn find_even(number: f64, digits: u64, exponent: i32) -> Option<u64> {
    let bits = number.to_bits();
    let mantissa = bits & ((1 << 52) - 1) | 1 << 52;
    let halvings = 1075 - (bits >> 52) as i32 - mantissa.trailing_zeros() as i32;
    // An odd number that is halved n times has n decimals, of which the last is 5.
    if digits % 2 == 0 || halvings != 1 - exponent {
        return None;
    }
    let exact = 5u64.checked_pow(halvings.try_into().ok()?)?.checked_mul(mantissa >> mantissa.trailing_zeros())?;
    let even = (exact / 10).next_multiple_of(2);
    (format!("{even}e{exponent}").parse() == Ok(number)).then_some(even)
}

/// A number as JSON's grammar has it.
#[derive(Clone, Copy)]
pub struct Number<'a> {
    pub text: &'a [u8],
    whole_end: usize,
    fraction_end: usize,
}

impl<'a> Number<'a> {
    /// Returns the number that bytes begin with; none also where a point or an `e` follows it without digits.
    #[inline]
    pub fn read(bytes: &'a [u8]) -> Option<Self> {
        let digits = |at: usize| Some(find(bytes, at, |byte| byte.wrapping_sub(b'0') > 9)).filter(|&end| end > at);
        let start = usize::from(*bytes.first()? == b'-');
        let whole_end = if *bytes.get(start)? == b'0' { start + 1 } else { digits(start)? };
        let fraction_end = if bytes.get(whole_end) == Some(&b'.') { digits(whole_end + 1)? } else { whole_end };
        let end = match bytes[fraction_end..] {
            [b'e' | b'E', b'+' | b'-', ..] => digits(fraction_end + 2)?,
            [b'e' | b'E', ..] => digits(fraction_end + 1)?,
            _ => fraction_end,
        };
        Some(Self { text: &bytes[..end], whole_end, fraction_end })
    }

    /// Whether it has neither a fraction nor an exponent.
    pub fn is_integer(self) -> bool {
        self.whole_end == self.text.len()
    }

    /// Returns the nearest double, which may be infinite.
    pub fn to_double(self) -> f64 {
        self.parse().expect("Rust reads every number of JSON")
    }

    fn parse<T: std::str::FromStr>(self) -> Option<T> {
        std::str::from_utf8(self.text).ok()?.parse().ok()
    }

    /// Writes it canonically. None, and nothing written: an integer past 64 bits, or no double comes near it.
    #[inline]
    pub fn write(self, out: &mut Vec<u8>) -> Option<()> {
        if let Some(size) = self.measure_canonical() {
            out.extend_from_slice(&self.text[..size]);
        } else if self.is_integer() {
            write_integer(out, self.parse().filter(|number| (i64::MIN.into()..=u64::MAX.into()).contains(number))?);
        } else {
            let number = self.to_double();
            let is_zero = || self.text[..self.fraction_end].iter().all(|byte| b"-0.".contains(byte));
            if !number.is_finite() || (number == 0.0 && !is_zero()) {
                return None;
            }
            write_double(out, number);
        }
        Some(())
    }

    /// Returns how many of its first bytes are its canonical text, where that shows without arithmetic.
    #[inline]
    pub fn measure_canonical(self) -> Option<usize> {
        let mut size = self.text.len();
        if !self.is_integer() {
            let is_tiny = self.text[self.whole_end..].starts_with(b".000000");
            (self.fraction_end == size && size <= EXACT_DIGITS + 1 && !is_tiny).then_some(())?;
            let last = self.text.iter().rposition(|&byte| byte != b'0')?;
            size = last + usize::from(last > self.whole_end);
        }
        (size <= 18 && &self.text[..size] != b"-0").then_some(size)
    }
}
