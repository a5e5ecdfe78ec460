//! From rows of values to their keys, whatever file they come from (D3, D15).

use crate::boundary::{pack_numbers, Arguments, Misuse, Parts};
use crate::canonical::write_string;
use crate::normal::{write_word, Normaliser};
use crate::records::{Keys, Kind};
use crate::values::{Value, Writer, RECORD_BYTES_MAX};
use crate::words::Texts;
use std::collections::HashSet;
use std::ops::Range;

const SHAPES_MAX: usize = 257; // with so many, an index keeps none

/// What a record is made of: a value of the row, or one that all rows have.
#[derive(Clone, Copy)]
enum Source<'a> {
    Column(usize),
    Fixed(Value<'a>),
}

impl<'a> Source<'a> {
    #[inline(always)]
    fn take(self, row: &[Value<'a>]) -> Value<'a> {
        match self {
            Self::Column(place) => row[place],
            Self::Fixed(value) => value,
        }
    }
}

/// A record, or what it means: one value alone, or an object whose fields are in canonical order.
enum Form<'a> {
    Alone(Source<'a>),
    Object(Vec<(&'a [u8], Source<'a>)>),
}

impl<'a> Form<'a> {
    /// Takes a list of names and one of sources. One value alone has no name.
    fn read(arguments: &mut Arguments<'a>) -> Result<Self, Misuse> {
        let (names, sources) = (arguments.list()?, arguments.list()?);
        let sources = sources.into_iter().map(|source| match source {
            [b'c', place @ ..] => Some(Source::Column(u32::from_le_bytes(place.try_into().ok()?) as usize)),
            [b't', text @ ..] => Some(Source::Fixed(Value::Text(text))),
            [] => Some(Source::Fixed(Value::Nothing)),
            _ => None,
        });
        match sources.collect::<Option<Vec<_>>>().ok_or("no source of a value")? {
            one if names.is_empty() && one.len() == 1 => Ok(Self::Alone(one[0])),
            all if names.len() == all.len() => Ok(Self::Object(names.into_iter().zip(all).collect())),
            _ => Err("there are not as many names as values"),
        }
    }
}

/// Collects rows. Each is known by a number of the caller's.
pub struct Rows<'a> {
    record: Form<'a>,
    meaning: Form<'a>,
    openings: Vec<Vec<u8>>, // what stands before each member's value in a record
    writer: Writer,
    written: Vec<Range<usize>>, // where each column's value is in the record
    normaliser: Option<Normaliser>,
    normal: Vec<u8>,
    keys: [Keys; 2],
    shape: Vec<u8>,
    shapes: HashSet<Vec<u8>>,
    last_shape: Vec<u8>,
    examples: Vec<usize>,
    left: Vec<[usize; 2]>,
}

impl<'a> Rows<'a> {
    /// Takes a secret, a description of Unicode if normal forms are wanted, whether texts are, and the two forms.
    pub fn read(arguments: &mut Arguments<'a>) -> Result<Self, Misuse> {
        let (secret, unicode, wants_texts) = (arguments.bytes()?, arguments.bytes()?, arguments.flag()?);
        let (record, meaning) = (Form::read(arguments)?, Form::read(arguments)?);
        let mut openings = Vec::new();
        if let Form::Object(members) = &record {
            for (name, _) in members {
                let mut opening = if openings.is_empty() { Vec::new() } else { vec![b','] };
                write_string(&mut opening, name);
                opening.push(b':');
                openings.push(opening);
            }
        }
        Ok(Self {
            record,
            meaning,
            openings,
            writer: Writer::new(wants_texts.then(Texts::default)),
            written: Vec::new(),
            normaliser: (!unicode.is_empty()).then(|| Normaliser::new(unicode)).transpose()?,
            normal: Vec::new(),
            keys: [Keys::new(secret)?, Keys::new(secret)?],
            shape: Vec::new(),
            shapes: HashSet::new(),
            last_shape: Vec::new(),
            examples: Vec::new(),
            left: Vec::new(),
        })
    }

    /// Takes a row's values, and what they mean.
    pub fn push(&mut self, number: usize, row: &[Value], meant: &[Value]) {
        self.writer.begin();
        let Some(kind) = self.write_record(row).filter(|_| self.writer.out.len() <= RECORD_BYTES_MAX) else {
            return self.leave(number);
        };
        if self.write_normal(meant).is_none() {
            return self.leave(number);
        }
        self.writer.keep();
        self.keys[0].push(kind, &self.writer.out);
        if self.normaliser.is_some() {
            self.keys[1].push(Kind::Normal, &self.normal);
        }
        self.shape.push(kind as u8);
        if self.shape != self.last_shape && self.shapes.len() < SHAPES_MAX {
            self.last_shape.clone_from(&self.shape);
            if !self.shapes.contains(&self.shape) {
                self.shapes.insert(self.shape.clone());
                self.examples.push(number);
            }
        }
    }

    /// Leaves a row to Python.
    pub fn leave(&mut self, number: usize) {
        self.left.push([number, self.keys[0].count()]);
    }

    /// Answers with the exact keys, the normal ones, a row of each shape, the rows that are left, each with how many
    /// keys stand before it, and what `Texts` answers.
    pub fn finish(self) -> Parts {
        let mut parts = self.keys.map(Keys::finish).to_vec();
        parts.extend([pack_numbers(self.examples), pack_numbers(self.left.concat())]);
        parts.extend(self.writer.texts.unwrap_or_default().finish());
        parts
    }

    fn write_record(&mut self, row: &[Value]) -> Option<Kind> {
        self.shape.clear();
        self.written.resize(row.len(), 0..0);
        let members = match &self.record {
            Form::Alone(source) => {
                let value = source.take(row);
                value.describe_alone(&mut self.shape)?;
                return self.writer.write_alone(value);
            }
            Form::Object(members) => members,
        };
        self.writer.out.push(b'{');
        for (opening, &(_, source)) in self.openings.iter().zip(members) {
            self.writer.out.extend_from_slice(opening);
            let (start, value) = (self.writer.out.len(), source.take(row));
            self.writer.write(value)?;
            self.shape.push(value.describe());
            if let Source::Column(place) = source {
                self.written[place] = start..self.writer.out.len();
            }
        }
        self.writer.out.push(b'}');
        Some(self.writer.kind)
    }

    fn write_normal(&mut self, row: &[Value]) -> Option<()> {
        let Some(normaliser) = &mut self.normaliser else { return Some(()) };
        self.normal.clear();
        match (&self.record, &self.meaning) {
            (Form::Alone(source), _) => source.take(row).write_normal_alone(normaliser, &mut self.normal),
            (_, Form::Alone(source)) => source.take(row).write_normal(normaliser, &mut self.normal),
            (_, Form::Object(members)) => {
                normaliser.write_object(&mut self.normal, members.iter().copied(), |normaliser, out, source| {
                    match (source, source.take(row)) {
                        (Source::Column(place), Value::Double(_)) => {
                            write_word(out, &self.writer.out[self.written[place].clone()]); // its digits take long
                            Some(())
                        }
                        (_, value) => value.write_normal(normaliser, out),
                    }
                })
            }
        }
    }
}
