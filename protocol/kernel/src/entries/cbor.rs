//! A reader of the deterministic CBOR that `glasslog.encoding.codec` defines, without tags.

/// A scalar, or the head of a container with its number of items or fields.
#[derive(Clone, Copy)]
pub enum Token<'a> {
    Unsigned(u64),
    Bytes(&'a [u8]),
    Text(&'a str),
    Array(u64),
    Map(u64),
    /// A negative integer, a float, false, true or null. No rule and no index reads their values.
    Other,
}

/// Reads tokens in order. Each method returns None if the next bytes are not canonical, or of another type.
pub struct Reader<'a> {
    rest: &'a [u8],
    tokens: usize,
}

impl<'a> Reader<'a> {
    pub fn new(data: &'a [u8]) -> Self {
        Self { rest: data, tokens: 0 }
    }

    /// The bytes that are not read yet.
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// The number of tokens that were read, which measures the work.
    pub fn tokens(&self) -> usize {
        self.tokens
    }

    #[inline]
    pub fn token(&mut self) -> Option<Token<'a>> {
        self.tokens += 1;
        let initial = self.take(1)?[0];
        let (major, info) = (initial >> 5, initial & 0x1f);
        if major == 7 {
            return self.is_simple_value(info)?.then_some(Token::Other);
        }
        let argument = self.argument(info)?;
        match major {
            0 => Some(Token::Unsigned(argument)),
            1 => (argument >> 63 == 0).then_some(Token::Other),
            2 => self.take(argument).map(Token::Bytes),
            3 => std::str::from_utf8(self.take(argument)?).ok().map(Token::Text),
            4 => Some(Token::Array(argument)),
            5 => Some(Token::Map(argument)),
            _ => None,
        }
    }

    pub fn text(&mut self) -> Option<&'a str> {
        let Token::Text(text) = self.token()? else { return None };
        Some(text)
    }

    pub fn bytes(&mut self) -> Option<&'a [u8]> {
        let Token::Bytes(bytes) = self.token()? else { return None };
        Some(bytes)
    }

    /// Reads the head of a map, and returns its number of fields.
    pub fn map(&mut self) -> Option<u64> {
        let Token::Map(count) = self.token()? else { return None };
        Some(count)
    }

    /// Whether a byte string or a text comes next.
    pub fn is_at_string(&self) -> bool {
        self.rest.first().is_some_and(|initial| matches!(initial >> 5, 2 | 3))
    }

    fn skip_item(&mut self) -> Option<()> {
        let mut left: u64 = 1;
        while left > 0 {
            let inner = match self.token()? {
                Token::Array(count) => count,
                Token::Map(count) => count.checked_mul(2)?,
                _ => 0,
            };
            left = (left - 1).checked_add(inner)?;
        }
        Some(())
    }

    fn take(&mut self, size: u64) -> Option<&'a [u8]> {
        let taken = self.rest.get(..usize::try_from(size).ok()?)?;
        self.rest = &self.rest[taken.len()..];
        Some(taken)
    }

    fn big_endian(&mut self, size: u64) -> Option<u64> {
        Some(self.take(size)?.iter().fold(0, |number, &byte| number << 8 | u64::from(byte)))
    }

    /// Reads the argument of a head, in its shortest form only.
    #[inline]
    fn argument(&mut self, info: u8) -> Option<u64> {
        let (size, least) = match info {
            0..=23 => return Some(info.into()),
            24 => (1, 24),
            25 => (2, 1 << 8),
            26 => (4, 1 << 16),
            27 => (8, 1 << 32),
            _ => return None,
        };
        self.big_endian(size).filter(|&argument| argument >= least)
    }

    /// Reads major type 7, which allows false, true, null, and finite floats in their shortest form.
    fn is_simple_value(&mut self, info: u8) -> Option<bool> {
        Some(match info {
            20..=22 => true,
            25 => HALF.is_finite(self.big_endian(2)?),
            26 => SINGLE.is_needed(self.big_endian(4)?, HALF),
            27 => DOUBLE.is_needed(self.big_endian(8)?, SINGLE),
            _ => false,
        })
    }
}

/// A binary format of IEEE 754. Only integers are used, so the processor's floating-point mode has no effect.
#[derive(Clone, Copy)]
struct FloatFormat {
    exponent_bits: i32,
    fraction_bits: i32,
}

const HALF: FloatFormat = FloatFormat { exponent_bits: 5, fraction_bits: 10 };
const SINGLE: FloatFormat = FloatFormat { exponent_bits: 8, fraction_bits: 23 };
const DOUBLE: FloatFormat = FloatFormat { exponent_bits: 11, fraction_bits: 52 };

impl FloatFormat {
    /// The exponent's bias, which is also the highest power of two in the format.
    fn bias(self) -> i32 {
        (1 << (self.exponent_bits - 1)) - 1
    }

    /// The lowest power of two in the format.
    fn lowest_power(self) -> i32 {
        1 - self.bias() - self.fraction_bits
    }

    fn exponent(self, bits: u64) -> i32 {
        ((bits >> self.fraction_bits) & ((1 << self.exponent_bits) - 1)) as i32
    }

    fn is_finite(self, bits: u64) -> bool {
        self.exponent(bits) != (1 << self.exponent_bits) - 1
    }

    /// Whether these bits are a finite number that the shorter format cannot hold exactly.
    fn is_needed(self, bits: u64, shorter: Self) -> bool {
        let exponent = self.exponent(bits);
        let fraction = bits & ((1 << self.fraction_bits) - 1);
        let significand = fraction | (u64::from(exponent > 0) << self.fraction_bits);
        if significand == 0 || !self.is_finite(bits) {
            return false;
        }
        // The number is a sum of powers of two, from `lowest` to `highest`.
        let unit = self.lowest_power() + (exponent - 1).max(0);
        let lowest = unit + significand.trailing_zeros() as i32;
        let highest = unit + significand.ilog2() as i32;
        highest > shorter.bias() || lowest < shorter.lowest_power() || highest - lowest > shorter.fraction_bits
    }
}

/// An item that the walker has accepted, given by the bytes from its start on.
#[derive(Clone, Copy)]
pub struct Item<'a>(pub &'a [u8]);

impl<'a> Item<'a> {
    /// Returns a field's value; None if this is not a map with that field.
    pub fn field(self, name: &str) -> Option<Self> {
        let mut reader = Reader::new(self.0);
        for _ in 0..reader.map()? {
            let key = reader.text()?;
            if key.len() > name.len() {
                return None; // canonical keys are sorted by their length first
            }
            if key == name {
                return Some(Self(reader.rest()));
            }
            reader.skip_item()?;
        }
        None
    }

    pub fn text_field(self, name: &str) -> Option<&'a str> {
        Reader::new(self.field(name)?.0).text()
    }

    pub fn bytes_field(self, name: &str) -> Option<&'a [u8]> {
        Reader::new(self.field(name)?.0).bytes()
    }
}
