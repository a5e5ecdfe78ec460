//! Tables of text: where regular rows end, and their keys. `glasslog_artifacts/datasets/readers/csv_chunks.py` defines them.

use crate::boundary::{pack_numbers, Arguments, Misuse, Parts};
use crate::rows::Rows;
use crate::scan::{find, mark, window, WIDTH};
use crate::utf8;
use crate::values::Value;
use std::borrow::Cow;

/// What a regular row is.
struct Regular<'a> {
    separator: u8,
    mark: Option<u8>,
    line_end: u8,
    filled: &'a [u8],
    flat: bool,
    unspaced: bool,
}

/// Takes bytes that begin with a row, and what is regular.
///
/// Answers with where the regular rows end, how many lines they are, and where the last begins if there is one.
pub fn find_run(arguments: &mut Arguments) -> Result<Parts, Misuse> {
    let (data, regular) = (arguments.bytes()?, Regular::read(arguments)?);
    let (mut end, mut last) = regular.pass_rows(data);
    let odd = regular.find_odd(&data[..end]);
    if odd < end {
        (end, last) = regular.pass_rows(&data[..odd]);
    }
    let count = |some: &[u8]| some.iter().fold(0, |count, &byte| count + u8::from(byte == regular.line_end));
    let lines = data[..end].chunks(128).map(|some| usize::from(count(some))).sum();
    Ok(vec![pack_numbers([end, lines].into_iter().chain(last))])
}

/// Takes regular rows, what is regular, whether numbers have a decimal comma, and what `Rows` does; answers as that.
pub fn key_table(arguments: &mut Arguments) -> Result<Parts, Misuse> {
    let (data, regular, decimal_comma) = (arguments.bytes()?, Regular::read(arguments)?, arguments.flag()?);
    let mut rows = Rows::read(arguments)?;
    if !utf8::is_valid(data) {
        return Err("regular rows are not UTF-8");
    }
    let mut unmarked = vec![0; data.len()]; // texts in which marks stood twice
    let (mut room, mut at, mut values) = (&mut unmarked[..], 0, Vec::new());
    while let Some(start) = regular.pass_empty_lines(data, at) {
        values.clear();
        let take = |text, twice| values.push(Value::Text(if twice { regular.unmark(text, &mut room) } else { text }));
        at = regular.pass_row(data, start, take).ok_or("a row is not regular")?;
        if !decimal_comma {
            rows.push(start, &values, &values);
        } else if let Some(texts) = values.iter().map(read_decimal_comma).collect::<Option<Vec<_>>>() {
            rows.push(start, &values, &texts.iter().map(|text| Value::Text(text)).collect::<Vec<_>>());
        } else {
            rows.leave(start);
        }
    }
    Ok(rows.finish())
}

impl<'a> Regular<'a> {
    fn read(arguments: &mut Arguments<'a>) -> Result<Self, Misuse> {
        let (&[separator], mark, &[line_end]) = (arguments.bytes()?, arguments.bytes()?, arguments.bytes()?) else {
            return Err("a separator or a line end is not one byte");
        };
        let (filled, flat, unspaced) = (arguments.bytes()?, arguments.flag()?, arguments.flag()?);
        Ok(Self { separator, mark: mark.first().copied(), line_end, filled, flat, unspaced })
    }

    /// Returns where the rows and empty lines end that bytes begin with, and where the last row begins.
    fn pass_rows(&self, data: &[u8]) -> (usize, Option<usize>) {
        let (mut at, mut last) = (0, None);
        loop {
            if let Some(end) = self.pass_line_end(data, at) {
                at = end;
            } else if let Some(end) = self.pass_row(data, at, |_, _| ()) {
                (at, last) = (end, Some(at));
            } else {
                return (at, last);
            }
        }
    }

    /// Returns where the next row begins; none at the end.
    fn pass_empty_lines(&self, data: &[u8], mut at: usize) -> Option<usize> {
        while let Some(end) = self.pass_line_end(data, at) {
            at = end;
        }
        (at < data.len()).then_some(at)
    }

    #[inline(always)]
    fn pass_line_end(&self, data: &[u8], mut at: usize) -> Option<usize> {
        while self.line_end == b'\n' && *data.get(at)? == b'\r' {
            at += 1;
        }
        (*data.get(at)? == self.line_end).then_some(at + 1)
    }

    /// Returns where a regular row ends. Tells each field without the marks around it, and whether others are in it.
    #[inline(always)]
    fn pass_row<'b>(&self, data: &'b [u8], mut at: usize, mut tell: impl FnMut(&'b [u8], bool)) -> Option<usize> {
        let said = data[at..].iter().find(|&&byte| byte != self.separator && Some(byte) != self.mark)?;
        if matches!(said, b'\r' | b'\n') {
            return None;
        }
        for (place, &filled) in self.filled.iter().enumerate() {
            if place > 0 {
                (*data.get(at)? == self.separator).then(|| at += 1)?;
            }
            let (start, mut parts) = (at, 0);
            while let Some(mark) = self.mark.filter(|mark| data.get(at) == Some(mark)) {
                (at, parts) = (self.pass_marked(data, at, mark)?, parts + 1);
            }
            if parts == 0 {
                at = find(data, at, |byte| (byte == self.separator) | (byte == b'\r') | (byte == b'\n'));
            }
            let text = if parts == 0 { &data[start..at] } else { &data[start + 1..at - 1] };
            if filled == 0 && !text.is_empty() {
                return None;
            }
            tell(text, parts > 1);
        }
        self.pass_line_end(data, at)
    }

    /// Returns the place behind the next mark.
    #[inline(always)]
    fn pass_marked(&self, data: &[u8], at: usize, mark: u8) -> Option<usize> {
        let end = match self.flat {
            true => find(data, at + 1, |byte| (byte == mark) | (byte == self.separator) | (byte == self.line_end)),
            false => find(data, at + 1, |byte| byte == mark),
        };
        (*data.get(end)? == mark).then_some(end + 1)
    }

    /// Returns a text with one mark for each two, in bytes that it takes from `room`.
    fn unmark<'b>(&self, mut text: &[u8], room: &mut &'b mut [u8]) -> &'b [u8] {
        let (mark, mut size) = (self.mark.unwrap_or_default(), 0);
        while !text.is_empty() {
            let part = text.len().min(find(text, 0, |byte| byte == mark) + 1);
            room[size..size + part].copy_from_slice(&text[..part]);
            (size, text) = (size + part, text.get(part + 1..).unwrap_or_default());
        }
        let unmarked;
        (unmarked, *room) = std::mem::take(room).split_at_mut(size);
        unmarked
    }

    /// Returns a place in the first row that has what no regular one has, else the length.
    fn find_odd(&self, data: &[u8]) -> usize {
        let mut end = find(data, 0, |byte| byte == 0);
        if self.unspaced {
            end = self.find_spaced_mark(&data[..end]).unwrap_or(end);
        }
        if utf8::is_valid(&data[..end]) {
            return end;
        }
        std::str::from_utf8(&data[..end]).map_or_else(|error| error.valid_up_to(), str::len)
    }

    /// Finds a separator, spaces, an odd number of quotation marks, and text.
    fn find_spaced_mark(&self, data: &[u8]) -> Option<usize> {
        let opens = |&space: &usize| {
            let spaces = data[..=space].iter().rev().take_while(|&&byte| byte == b' ').count();
            let marks = data[space + 1..].iter().take_while(|&&byte| byte == b'"').count();
            let separated = if self.separator == b' ' {
                spaces > 1
            } else {
                data[..=space][..space + 1 - spaces].ends_with(&[self.separator])
            };
            let text = data.get(space + 1 + marks).is_some_and(|byte| ![self.separator, b'\r', b'\n'].contains(byte));
            separated && marks % 2 == 1 && text
        };
        let may_hold = |&at: &usize| match (window(data, at), window(data, at + 1)) {
            (Some(these), Some(next)) => mark(these, |byte| byte == b' ') & mark(next, |byte| byte == b'"') != 0,
            _ => true,
        };
        let places = (0..data.len()).step_by(WIDTH).filter(may_hold).flat_map(|at| at..data.len().min(at + WIDTH));
        places.filter(|&at| data[at..].starts_with(b" \"")).find(opens)
    }
}

/// Returns a number as it is with a decimal point, and any other text as it stands. None: it may be of other digits.
fn read_decimal_comma<'a>(value: &Value<'a>) -> Option<Cow<'a, [u8]>> {
    let &Value::Text(text) = value else { return None };
    let comma = find(text, 0, |byte| byte == b',');
    let may_be_digit = |byte: &u8| byte.is_ascii_digit() || !byte.is_ascii();
    let Some(fraction) = text.get(comma + 1..).filter(|digits| !digits.is_empty() && digits.iter().all(may_be_digit))
    else {
        return Some(text.into());
    };
    if !text.is_ascii() {
        return None;
    }
    let sign = usize::from(text[0] == b'-');
    let groups: Vec<_> = text[sign..comma].split(|byte| b". ".contains(byte)).collect();
    let is_whole = groups.iter().all(|group| !group.is_empty() && group.iter().all(u8::is_ascii_digit))
        && (groups.len() == 1 || groups[0].len() <= 3 && groups[1..].iter().all(|group| group.len() == 3));
    Some(if is_whole { [&text[..sign], &groups.concat(), b".", fraction].concat().into() } else { text.into() })
}
