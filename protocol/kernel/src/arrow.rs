//! Columns in Arrow's buffers, and the keys of their rows.
//!
//! Nothing in a buffer is trusted. Every place is held against the size of what it points into, and every text is
//! judged as UTF-8. A row in which anything is amiss is left to Python.

use crate::boundary::{Arguments, Misuse, Parts};
use crate::rows::Rows;
use crate::times::{Steps, Time};
use crate::utf8;
use crate::values::Value;

const DEPTH_MAX: usize = 128;
const VIEW_BYTES: usize = 16;
const IN_VIEW_MAX: usize = 12; // bytes stored inline in a view

pub type Members<'a> = Vec<(&'a [u8], Column<'a>)>;

pub struct Column<'a> {
    offset: usize,
    length: usize,
    valid: &'a [u8], // a bit for each value; empty where all are there
    layout: Layout<'a>,
}

/// Numbers of `width` bytes each.
#[derive(Clone, Copy)]
struct Numbers<'a> {
    bytes: &'a [u8],
    width: usize,
}

/// Where the items or the bytes of each value are.
enum Ranges<'a> {
    Offsets(Numbers<'a>),
    Fixed(usize),
}

enum Layout<'a> {
    Nothing,
    Flags(&'a [u8]),
    Signed(Numbers<'a>),
    Unsigned(Numbers<'a>),
    Floats(Numbers<'a>),
    Days { counts: Numbers<'a>, in_day: i64 },
    Times { counts: Numbers<'a>, nanoseconds: u32, make: fn(Steps) -> Time },
    Strings { ranges: Ranges<'a>, bytes: &'a [u8], is_text: bool },
    Views { views: &'a [u8], buffers: Vec<&'a [u8]>, is_text: bool },
    Lists { ranges: Ranges<'a>, items: Box<Column<'a>> },
    Objects(Members<'a>),
    Dictionary { places: Box<Column<'a>>, values: Box<Column<'a>> },
}

/// Takes what `Rows` does, the numbers that describe batches of columns, and their buffers; answers as `Rows`.
///
/// A batch is how many rows and columns it has, and these. Rows are numbered through all batches.
pub fn key_batches(arguments: &mut Arguments) -> Result<Parts, Misuse> {
    let mut rows = Rows::read(arguments)?;
    let mut description = Description { numbers: arguments.bytes()?.chunks_exact(8), arguments };
    let mut first = 0;
    while description.numbers.len() > 0 {
        let (count, width) = (description.number()?, description.number()?);
        let columns = (0..width).map(|_| description.column(0)).collect::<Result<Vec<_>, _>>()?;
        let mut values = Vec::with_capacity(width);
        for at in 0..count {
            values.clear();
            values.extend(columns.iter().map_while(|column| column.get(at)));
            if values.len() == width {
                rows.push(first + at, &values, &values);
            } else {
                rows.leave(first + at);
            }
        }
        first += count;
    }
    Ok(rows.finish())
}

/// What `glasslog_kernel/arrow.py` writes: numbers, and an argument for each buffer and name.
struct Description<'a, 'b> {
    numbers: std::slice::ChunksExact<'a, u8>,
    arguments: &'b mut Arguments<'a>,
}

impl<'a> Description<'a, '_> {
    fn number(&mut self) -> Result<usize, Misuse> {
        let bytes = self.numbers.next().and_then(|bytes| bytes.try_into().ok()).ok_or("a number is missing")?;
        u64::from_ne_bytes(bytes).try_into().or(Err("a number is too large"))
    }

    fn numbers(&mut self) -> Result<Numbers<'a>, Misuse> {
        Ok(Numbers { width: self.number()?, bytes: self.arguments.bytes()? })
    }

    /// A width of offsets; or 0, and the size of all values.
    fn ranges(&mut self) -> Result<Ranges<'a>, Misuse> {
        Ok(match self.number()? {
            0 => Ranges::Fixed(self.number()?),
            width => Ranges::Offsets(Numbers { width, bytes: self.arguments.bytes()? }),
        })
    }

    fn times(&mut self, make: fn(Steps) -> Time) -> Result<Layout<'a>, Misuse> {
        match (self.numbers()?, self.number()?) {
            (counts, step @ (1 | 1_000 | 1_000_000 | 1_000_000_000)) => {
                Ok(Layout::Times { counts, nanoseconds: step as u32, make })
            }
            _ => Err("no unit of time"),
        }
    }

    fn column(&mut self, depth: usize) -> Result<Column<'a>, Misuse> {
        if depth > DEPTH_MAX {
            return Err("a column is nested too deeply");
        }
        let (letter, offset, length, valid) = (self.number()?, self.number()?, self.number()?, self.arguments.bytes()?);
        let inner = |own: &mut Self| own.column(depth + 1).map(Box::new);
        let is_text = (letter as u8).is_ascii_uppercase();
        let layout = match letter as u8 {
            b'n' => Layout::Nothing,
            b'b' => Layout::Flags(self.arguments.bytes()?),
            b'i' => Layout::Signed(self.numbers()?),
            b'u' => Layout::Unsigned(self.numbers()?),
            b'f' => Layout::Floats(self.numbers()?),
            b'd' => Layout::Days { counts: self.numbers()?, in_day: self.number()? as i64 },
            b't' => self.times(Time::OfDay)?,
            b'm' => self.times(Time::Local)?,
            b'z' => self.times(Time::Instant)?,
            b'p' => self.times(Time::Duration)?,
            b's' | b'S' => Layout::Strings { ranges: self.ranges()?, bytes: self.arguments.bytes()?, is_text },
            b'v' | b'V' => {
                let views = self.arguments.bytes()?;
                let buffers = (0..self.number()?).map(|_| self.arguments.bytes()).collect::<Result<_, _>>()?;
                Layout::Views { views, buffers, is_text }
            }
            b'l' => Layout::Lists { ranges: self.ranges()?, items: inner(self)? },
            b'o' => {
                let members = (0..self.number()?).map(|_| Ok((self.arguments.bytes()?, self.column(depth + 1)?)));
                Layout::Objects(members.collect::<Result<_, Misuse>>()?)
            }
            b'k' => Layout::Dictionary { places: inner(self)?, values: inner(self)? },
            _ => return Err("no layout of a column"),
        };
        Ok(Column { offset, length, valid, layout })
    }
}

impl<'a> Column<'a> {
    /// Returns the value at a place; none where the buffers do not hold one.
    pub fn get(&'a self, place: usize) -> Option<Value<'a>> {
        let at = self.offset.checked_add(place).filter(|_| place < self.length)?;
        if !self.valid.is_empty() && !read_bit(self.valid, at)? {
            return Some(Value::Nothing);
        }
        Some(match &self.layout {
            Layout::Nothing => Value::Nothing,
            Layout::Flags(bits) => Value::Flag(read_bit(bits, at)?),
            Layout::Signed(numbers) => Value::Signed(numbers.signed(at)?),
            Layout::Unsigned(numbers) => Value::Unsigned(numbers.unsigned(at)?),
            Layout::Floats(numbers) => match numbers.float(at)? {
                number if number.is_finite() => Value::Double(number),
                number => Value::NotFinite(number),
            },
            Layout::Days { counts, in_day } => Value::Time(Time::Day(counts.signed(at)?.checked_div_euclid(*in_day)?)),
            Layout::Times { counts, nanoseconds, make } => {
                Value::Time(make(Steps { count: counts.signed(at)?, nanoseconds: *nanoseconds }))
            }
            Layout::Strings { ranges, bytes, is_text } => {
                let (start, end) = ranges.get(at)?;
                read_string(bytes.get(start..end)?, *is_text)?
            }
            Layout::Views { views, buffers, is_text } => read_string(read_view(views, buffers, at)?, *is_text)?,
            Layout::Lists { ranges, items } => {
                let (start, end) = ranges.get(at).filter(|&(start, end)| start <= end && end <= items.length)?;
                Value::List(items, start, end)
            }
            Layout::Objects(members) => Value::Object(members, place), // their columns begin at its offset
            Layout::Dictionary { places, values } => match places.get(place)? {
                Value::Signed(place) => values.get(place.try_into().ok()?)?,
                Value::Unsigned(place) => values.get(place.try_into().ok()?)?,
                _ => return None,
            },
        })
    }
}

#[inline(always)]
fn read_bit(bits: &[u8], at: usize) -> Option<bool> {
    Some(bits.get(at / 8)? >> (at % 8) & 1 == 1)
}

#[inline(always)]
fn read_string(bytes: &[u8], is_text: bool) -> Option<Value<'_>> {
    if !is_text {
        return Some(Value::Bytes(bytes));
    }
    (bytes.is_ascii() || utf8::is_valid(bytes)).then_some(Value::Text(bytes))
}

/// A view is a length, and then the bytes; or else their first four, the buffer that has all, and where.
fn read_view<'a>(views: &'a [u8], buffers: &[&'a [u8]], at: usize) -> Option<&'a [u8]> {
    let view = views.chunks_exact(VIEW_BYTES).nth(at)?;
    let number = |at: usize| usize::try_from(Numbers { bytes: view, width: 4 }.signed(at)?).ok();
    let bytes = if number(0)? <= IN_VIEW_MAX { &view[4..] } else { buffers.get(number(2)?)?.get(number(3)?..)? };
    bytes.get(..number(0)?)
}

impl Ranges<'_> {
    #[inline(always)]
    fn get(&self, at: usize) -> Option<(usize, usize)> {
        let edge = |at: usize| match self {
            Self::Offsets(offsets) => offsets.signed(at)?.try_into().ok(),
            Self::Fixed(size) => size.checked_mul(at),
        };
        Some((edge(at)?, edge(at.checked_add(1)?)?))
    }
}

impl Numbers<'_> {
    #[inline(always)]
    fn take<const WIDTH: usize>(self, at: usize) -> Option<[u8; WIDTH]> {
        self.bytes.get(at.checked_mul(WIDTH)?..)?.get(..WIDTH)?.try_into().ok()
    }

    #[inline(always)]
    fn signed(self, at: usize) -> Option<i64> {
        match self.width {
            1 => self.take(at).map(i8::from_ne_bytes).map(i64::from),
            2 => self.take(at).map(i16::from_ne_bytes).map(i64::from),
            4 => self.take(at).map(i32::from_ne_bytes).map(i64::from),
            8 => self.take(at).map(i64::from_ne_bytes),
            _ => None,
        }
    }

    #[inline(always)]
    fn unsigned(self, at: usize) -> Option<u64> {
        Some(self.signed(at)? as u64 & u64::MAX >> (64 - 8 * self.width))
    }

    #[inline(always)]
    fn float(self, at: usize) -> Option<f64> {
        match self.width {
            4 => self.take(at).map(f32::from_ne_bytes).map(f64::from),
            8 => self.take(at).map(f64::from_ne_bytes),
            _ => None,
        }
    }
}
