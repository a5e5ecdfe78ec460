//! The one way in from Python: a function is called by its name with strings of bytes, and answers with such.

use std::ffi::{c_char, CStr};
use std::panic::{catch_unwind, AssertUnwindSafe};
use std::slice;

/// What is wrong with a call. It is the caller's defect, and never a fault in anybody's data.
pub type Misuse = &'static str;
/// The strings of bytes that a function answers with.
pub type Parts = Vec<Vec<u8>>;
pub type Function = fn(&mut Arguments) -> Result<Parts, Misuse>;

/// The arguments of a call, taken one after another. A function has to take all.
pub struct Arguments<'a>(slice::Iter<'a, &'a [u8]>);

impl<'a> Arguments<'a> {
    pub fn bytes(&mut self) -> Result<&'a [u8], Misuse> {
        self.0.next().copied().ok_or("an argument is missing")
    }

    pub fn number(&mut self) -> Result<usize, Misuse> {
        read_number(self.bytes()?)
    }

    /// Takes a number that may need 64 bits on any processor.
    pub fn wide_number(&mut self) -> Result<u64, Misuse> {
        Ok(u64::from_le_bytes(self.bytes()?.try_into().or(Err("a number is not of 8 bytes"))?))
    }

    /// Takes one argument that holds several numbers, in the format of `pack_numbers`.
    pub fn numbers(&mut self) -> Result<Vec<usize>, Misuse> {
        let read = |bytes: &[u8]| usize::try_from(u64::from_ne_bytes(bytes.try_into().ok()?)).ok();
        self.bytes()?.chunks(8).map(|bytes| read(bytes).ok_or("a number is cut short or too large")).collect()
    }

    pub fn flag(&mut self) -> Result<bool, Misuse> {
        Ok(self.number()? != 0)
    }

    /// Takes one argument that holds several strings of bytes, each behind its length.
    pub fn list(&mut self) -> Result<Vec<&'a [u8]>, Misuse> {
        let (mut rest, mut items) = (self.bytes()?, Vec::new());
        while !rest.is_empty() {
            let size = read_number(rest.get(..8).ok_or("a list is cut short")?)?;
            items.push(rest[8..].get(..size).ok_or("a list is cut short")?);
            rest = &rest[8 + size..];
        }
        Ok(items)
    }

    /// Whether all are taken.
    pub fn is_empty(&self) -> bool {
        self.0.as_slice().is_empty()
    }
}

fn read_number(bytes: &[u8]) -> Result<usize, Misuse> {
    let number = u64::from_le_bytes(bytes.try_into().or(Err("a number is not of 8 bytes"))?);
    number.try_into().or(Err("a number is too large"))
}

/// Returns numbers as one part of an answer.
pub fn pack_numbers(numbers: impl IntoIterator<Item = usize>) -> Vec<u8> {
    numbers.into_iter().flat_map(|number| (number as u64).to_ne_bytes()).collect()
}

#[repr(C)]
pub struct Span {
    start: *const u8,
    size: usize,
}

/// Python reads the first three members. Where a call failed, the one part says why.
#[repr(C)]
pub struct Answer {
    parts: *const Span,
    count: usize,
    failed: bool,
    kept: (Vec<Span>, Parts),
}

/// Calls a function, and returns an answer that `glasslog_free` has to be given. No panic leaves it.
///
/// # Safety
/// `name` ends with a zero, `spans` are `count` spans, and nobody frees or changes their bytes meanwhile.
#[no_mangle]
pub unsafe extern "C" fn glasslog_call(name: *const c_char, spans: *const Span, count: usize) -> *mut Answer {
    // SAFETY: the caller promises all three.
    let (name, arguments): (_, Vec<_>) =
        unsafe { (CStr::from_ptr(name), borrow(spans, count).iter().map(|one| borrow(one.start, one.size)).collect()) };
    let (parts, failed) = match catch_unwind(AssertUnwindSafe(|| run(name, &arguments))) {
        Ok(Ok(parts)) => (parts, false),
        Ok(Err(misuse)) => (vec![misuse.into()], true),
        Err(_) => (vec!["it panicked".into()], true),
    };
    let spans: Vec<_> = parts.iter().map(|part| Span { start: part.as_ptr(), size: part.len() }).collect();
    Box::into_raw(Box::new(Answer { parts: spans.as_ptr(), count: spans.len(), failed, kept: (spans, parts) }))
}

/// Frees an answer.
///
/// # Safety
/// `glasslog_call` returned it, and nobody uses it again.
#[no_mangle]
pub unsafe extern "C" fn glasslog_free(answer: *mut Answer) {
    // SAFETY: it was a box, as the caller promises.
    drop(unsafe { Box::from_raw(answer) });
}

fn run(name: &CStr, arguments: &[&[u8]]) -> Result<Parts, Misuse> {
    let function = name.to_str().ok().and_then(crate::find).ok_or("there is no such function")?;
    let mut arguments = Arguments(arguments.iter());
    let parts = function(&mut arguments)?;
    arguments.is_empty().then_some(parts).ok_or("there are too many arguments")
}

/// # Safety
/// `count` items lie at `start`, which may be null where there are none, for as long as they are used.
unsafe fn borrow<'a, T>(start: *const T, count: usize) -> &'a [T] {
    if count == 0 {
        return &[];
    }
    // SAFETY: the caller promises it.
    unsafe { slice::from_raw_parts(start, count) }
}
