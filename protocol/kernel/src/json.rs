//! Reads JSON into a tree, and writes its values canonically (D3) or as their normal forms (D15).
//!
//! It reads no text that `glasslog_artifacts/datasets/canonical_json.py` refuses, and never says why it reads none.

use crate::canonical::{compare_names, needs_escape, read_escape, read_string, write_escape, Number};
use crate::normal::{write_nothing, write_word, Normaliser};
use crate::scan::find;
use crate::utf8;
use std::ops::Range;

const DEPTH_MAX: usize = 128;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Type {
    Null,
    Flag,
    Number,
    Text,
    EscapedText,
    List,
    Object,
}

/// Of a list or an object, `span` says where its members are; of another value, where its canonical bytes are.
#[derive(Clone, Copy)]
pub struct Value {
    pub of_type: Type,
    span: Span,
}

/// A member of an object, or with an empty name an item of a list.
#[derive(Clone, Copy)]
pub struct Member {
    name: Span,
    written_name: Span,
    pub value: Value,
}

#[derive(Clone, Copy, Default)]
struct Span(u32, u32);

impl Span {
    fn of(range: Range<usize>) -> Self {
        Self(range.start as u32, range.end as u32)
    }

    fn range(self) -> Range<usize> {
        self.0 as usize..self.1 as usize
    }
}

/// The values of one text. It keeps its memory for the next.
#[derive(Default)]
pub struct Tree<'a> {
    text: &'a [u8],
    at: usize,
    rewritten: Vec<u8>, // what is written otherwise than in the text; spans count it as if it stood behind that
    open: Vec<Member>,  // of the lists and objects that are being read
    members: Vec<Member>,
}

impl<'a> Tree<'a> {
    /// Reads the value that valid UTF-8 of at most 256 MiB begins with; returns it and what follows white space behind it.
    pub fn read(&mut self, text: &'a [u8]) -> Option<(Value, &'a [u8])> {
        assert!(text.len() <= 1 << 28, "places are kept in 32 bits");
        (self.text, self.at) = (text, 0);
        self.rewritten.clear();
        self.open.clear();
        self.members.clear();
        let value = self.read_value(0)?;
        self.peek();
        Some((value, &text[self.at..]))
    }

    /// Returns an object with those members of another tree's object that it lacks, which are no lists or objects.
    pub fn complete(&mut self, object: Value, other: &Tree, added: Value) -> Option<Value> {
        self.open.extend_from_slice(&self.members[object.span.range()]);
        for member in other.members(added) {
            if self.find_member(object, other.name(member)).is_none() {
                let [name, written_name, span] = [member.name, member.written_name, member.value.span].map(|span| {
                    let start = self.rewritten.len();
                    self.rewritten.extend_from_slice(other.bytes(span));
                    self.rewritten_since(start)
                });
                self.open.push(Member { name, written_name, value: Value { span, ..member.value } });
            }
        }
        self.close(Type::Object, 0)
    }

    /// Goes to the next byte that is no white space, and returns it.
    #[inline(always)]
    fn peek(&mut self) -> Option<u8> {
        loop {
            match *self.text.get(self.at)? {
                b' ' | b'\t' | b'\r' | b'\n' => self.at += 1,
                byte => return Some(byte),
            }
        }
    }

    /// Whether the next byte that is no white space is this one, which is then passed.
    #[inline(always)]
    fn pass(&mut self, byte: u8) -> bool {
        let found = self.peek() == Some(byte);
        self.at += usize::from(found);
        found
    }

    #[inline(always)]
    fn read_value(&mut self, depth: usize) -> Option<Value> {
        match self.peek()? {
            b'"' => self.read_text(),
            b'{' => self.read_members(Type::Object, b'}', depth),
            b'[' => self.read_members(Type::List, b']', depth),
            b'n' => self.read_word(Type::Null, b"null"),
            b't' => self.read_word(Type::Flag, b"true"),
            b'f' => self.read_word(Type::Flag, b"false"),
            _ => self.read_number(),
        }
    }

    fn read_members(&mut self, of_type: Type, end: u8, depth: usize) -> Option<Value> {
        (depth < DEPTH_MAX).then_some(())?;
        let first = self.open.len();
        self.at += 1;
        while !self.pass(end) {
            (self.open.len() == first || self.pass(b',')).then_some(())?;
            let (name, written_name) = if of_type == Type::Object { self.read_name()? } else { Default::default() };
            let value = self.read_value(depth + 1)?;
            self.open.push(Member { name, written_name, value });
        }
        self.close(of_type, first)
    }

    /// Makes a list or an object of the open members from `first` on. None: a name stands twice.
    fn close(&mut self, of_type: Type, first: usize) -> Option<Value> {
        let mut open = std::mem::take(&mut self.open);
        if of_type == Type::Object {
            open[first..].sort_unstable_by(|one, other| compare_names(self.name(one), self.name(other)));
            open[first..].windows(2).all(|pair| self.name(&pair[0]) != self.name(&pair[1])).then_some(())?;
        }
        let start = self.members.len();
        self.members.extend_from_slice(&open[first..]);
        open.truncate(first);
        self.open = open;
        Some(Value { of_type, span: Span::of(start..self.members.len()) })
    }

    #[inline(always)]
    fn read_name(&mut self) -> Option<(Span, Span)> {
        (self.peek()? == b'"').then_some(())?;
        let Value { of_type, span } = self.read_text()?;
        self.pass(b':').then_some(())?;
        if of_type == Type::Text {
            return Some((Span(span.0 + 1, span.1 - 1), span));
        }
        let (written, start) = (self.bytes(span).to_vec(), self.rewritten.len());
        read_string(&mut self.rewritten, &written);
        Some((self.rewritten_since(start), span))
    }

    fn read_word(&mut self, of_type: Type, word: &[u8]) -> Option<Value> {
        let start = self.at;
        self.at += word.len();
        (self.text.get(start..self.at)? == word).then_some(Value { of_type, span: Span::of(start..self.at) })
    }

    #[inline(always)]
    fn read_number(&mut self) -> Option<Value> {
        let (number, start) = (Number::read(&self.text[self.at..])?, self.at);
        self.at += number.text.len();
        if let Some(size) = number.measure_canonical() {
            return Some(Value { of_type: Type::Number, span: Span::of(start..start + size) });
        }
        let start = self.rewritten.len();
        number.write(&mut self.rewritten)?;
        Some(Value { of_type: Type::Number, span: self.rewritten_since(start) })
    }

    #[inline(always)]
    fn read_text(&mut self) -> Option<Value> {
        let (start, mut at, mut of_type) = (self.at, self.at + 1, Type::Text);
        loop {
            at = find(self.text, at, needs_escape);
            match self.text[at..] {
                [b'"', ..] => break,
                [b'\\', b'"' | b'\\' | b'b' | b'f' | b'n' | b'r' | b't', ..] => {
                    (at, of_type) = (at + 2, Type::EscapedText)
                }
                _ => return self.rewrite_text(at, of_type),
            }
        }
        self.at = at + 1;
        Some(Value { of_type, span: Span::of(start..self.at) })
    }

    /// Reads on in a text from the first escape that may not be canonical.
    fn rewrite_text(&mut self, mut at: usize, mut of_type: Type) -> Option<Value> {
        let (text, start) = (self.text, self.rewritten.len());
        let out = &mut self.rewritten;
        out.extend_from_slice(&text[self.at..at]);
        loop {
            match *text.get(at)? {
                b'"' => break,
                b'\\' => {
                    let code;
                    (code, at) = read_character(text, at)?;
                    if code < 0x80 && needs_escape(code as u8) {
                        write_escape(out, code as u8);
                        of_type = Type::EscapedText;
                    } else {
                        utf8::write(out, code);
                    }
                }
                0..=0x1f => return None,
                _ => {
                    let end = find(text, at, needs_escape);
                    out.extend_from_slice(&text[at..end]);
                    at = end;
                }
            }
        }
        out.push(b'"');
        self.at = at + 1;
        Some(Value { of_type, span: self.rewritten_since(start) })
    }

    fn rewritten_since(&self, start: usize) -> Span {
        Span::of(self.text.len() + start..self.text.len() + self.rewritten.len())
    }
}

/// Returns the character that one escape stands for, or two. None: it is half of a surrogate pair.
#[inline(always)]
fn read_character(text: &[u8], at: usize) -> Option<(u32, usize)> {
    match read_escape(text, at)? {
        (high @ 0xd800..=0xdbff, at) => match read_escape(text, at)? {
            (low @ 0xdc00..=0xdfff, end) => Some((0x10000 + ((high & 0x3ff) << 10 | low & 0x3ff), end)),
            _ => None,
        },
        (0xdc00..=0xdfff, _) => None,
        whole => Some(whole),
    }
}

impl Tree<'_> {
    #[inline(always)]
    fn bytes(&self, span: Span) -> &[u8] {
        let Range { start, end } = span.range();
        match start.checked_sub(self.text.len()) {
            None => &self.text[start..end],
            Some(start) => &self.rewritten[start..end - self.text.len()],
        }
    }

    /// Returns the items of a list, or the members of an object in canonical order; of another value none.
    #[inline]
    pub fn members(&self, value: Value) -> &[Member] {
        if matches!(value.of_type, Type::List | Type::Object) {
            &self.members[value.span.range()]
        } else {
            &[]
        }
    }

    #[inline(always)]
    pub fn name(&self, member: &Member) -> &[u8] {
        self.bytes(member.name)
    }

    /// Returns a name as canonical JSON has it.
    #[inline(always)]
    pub fn written_name(&self, member: &Member) -> &[u8] {
        self.bytes(member.written_name)
    }

    /// None: it is no object, or has no such member.
    pub fn find_member(&self, object: Value, name: &[u8]) -> Option<Value> {
        (object.of_type == Type::Object).then_some(())?;
        self.members(object).iter().find(|member| self.name(member) == name).map(|member| member.value)
    }

    /// Returns what a text says, in `room` where it has escapes. None: it is no text.
    #[inline]
    pub fn text<'b>(&'b self, value: Value, room: &'b mut Vec<u8>) -> Option<&'b [u8]> {
        match value.of_type {
            Type::Text => Some(self.bytes(Span(value.span.0 + 1, value.span.1 - 1))),
            Type::EscapedText => {
                room.clear();
                read_string(room, self.bytes(value.span));
                Some(room)
            }
            _ => None,
        }
    }

    /// Writes a value's canonical bytes.
    #[inline]
    pub fn write(&self, out: &mut Vec<u8>, value: Value) {
        match value.of_type {
            Type::List | Type::Object => self.write_members(out, value),
            _ => out.extend_from_slice(self.bytes(value.span)),
        }
    }

    fn write_members(&self, out: &mut Vec<u8>, value: Value) {
        let is_object = value.of_type == Type::Object;
        out.push(if is_object { b'{' } else { b'[' });
        for (place, member) in self.members(value).iter().enumerate() {
            if place > 0 {
                out.push(b',');
            }
            if is_object {
                out.extend_from_slice(self.written_name(member));
                out.push(b':');
            }
            self.write(out, member.value);
        }
        out.push(if is_object { b'}' } else { b']' });
    }

    /// Writes a value's normal form; `room` is for texts without their escapes.
    pub fn write_normal(
        &self,
        normaliser: &mut Normaliser,
        out: &mut Vec<u8>,
        value: Value,
        room: &mut Vec<u8>,
    ) -> Option<()> {
        match value.of_type {
            Type::Null => write_nothing(out),
            Type::Flag | Type::Number => write_word(out, self.bytes(value.span)),
            Type::Text | Type::EscapedText => normaliser.write_text(out, self.text(value, room)?)?,
            Type::Object => self.write_normal_object(normaliser, out, self.members(value).iter(), room)?,
            Type::List => {
                out.push(b'[');
                for (place, item) in self.members(value).iter().enumerate() {
                    if place > 0 {
                        out.push(b',');
                    }
                    self.write_normal(normaliser, out, item.value, room)?;
                }
                out.push(b']');
            }
        }
        Some(())
    }

    /// Writes the normal form of the object that some members of one are.
    pub fn write_normal_object<'b>(
        &self,
        normaliser: &mut Normaliser,
        out: &mut Vec<u8>,
        members: impl Iterator<Item = &'b Member> + Clone,
        room: &mut Vec<u8>,
    ) -> Option<()> {
        let named = members.map(|member| (self.name(member), member.value));
        normaliser.write_object(out, named, |normaliser, out, value| self.write_normal(normaliser, out, value, room))
    }
}
