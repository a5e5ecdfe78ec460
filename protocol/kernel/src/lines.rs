//! The keys of records that are lines, of text or of JSON (D3). `glasslog_artifacts/datasets/readers/lines.py` defines them.

use crate::boundary::{pack_numbers, Arguments, Misuse, Parts};
use crate::json::{Tree, Type, Value};
use crate::normal::Normaliser;
use crate::records::{Keys, Kind};
use crate::scan::{find, mark, window, WIDTH};
use crate::utf8;
use std::collections::HashSet;

const RECORD_BYTES_MAX: usize = 16 << 20;
const TEXT_BYTES_MAX: usize = 1 << 20; // of a line that says its text, and not only its digest
const ITEMS_MAX: usize = 1_000_000;

/// Takes lines; answers with two numbers: how many end in them, and how many of these with a comma before white space.
pub fn count_lines(arguments: &mut Arguments) -> Result<Parts, Misuse> {
    let (mut lines, mut commas) = (0, 0);
    for line in split(arguments.bytes()?) {
        lines += 1;
        commas += usize::from(line.iter().rfind(|byte| !b" \t\r\x0b\x0c".contains(byte)) == Some(&b','));
    }
    Ok(vec![pack_numbers([lines, commas])])
}

/// Returns the lines that end in some bytes, each without its end.
fn split(mut data: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let mut at = 0;
        let is_end = |byte| byte == b'\n';
        while data.get(at..at + 4 * WIDTH).is_some_and(|some| {
            (0..4).fold(0, |marks, part| marks | window(some, part * WIDTH).map_or(0, |one| mark(one, is_end))) == 0
        }) {
            at += 4 * WIDTH;
        }
        let end = find(data, at, is_end);
        let line = &data[..end];
        data = data.get(end + 1..)?;
        Some(line)
    })
}

/// Takes lines of text, and what `Wanted::read` takes; answers as `key_lines`.
pub fn key_text_lines(arguments: &mut Arguments) -> Result<Parts, Misuse> {
    let (data, wanted) = (arguments.bytes()?, Wanted::read(arguments)?);
    let all_valid = utf8::is_valid(data);
    Ok(key_lines(data, wanted, |wanted, line, record| {
        if wanted.normaliser.is_some() || wanted.texts {
            let is_text = find(line, 0, |byte| byte == 0) == line.len() && (all_valid || utf8::is_valid(line));
            (is_text && line.len() <= TEXT_BYTES_MAX).then_some(())?;
        }
        record.take_text(wanted, line)
    }))
}

/// Takes lines of JSON, what `Wanted::read` takes, a list of the one field that is the record or of none, an object of
/// members that all objects get, and whether a comma may follow a value; answers as `key_lines`.
pub fn key_json_lines(arguments: &mut Arguments) -> Result<Parts, Misuse> {
    let (data, wanted) = (arguments.bytes()?, Wanted::read(arguments)?);
    let (field, mut above) = (arguments.list()?.pop(), Tree::default());
    let (added, _) = above.read(arguments.bytes()?).ok_or("the members of all objects are no JSON")?;
    let (commas, all_valid) = (arguments.flag()?, utf8::is_valid(data));
    let (mut tree, mut room) = (Tree::default(), Vec::new());
    Ok(key_lines(data, wanted, |wanted, line, record| {
        let has_many = || line.iter().filter(|byte| b",[{".contains(byte)).count() > ITEMS_MAX;
        ((all_valid || utf8::is_valid(line)) && !(line.len() > ITEMS_MAX && has_many())).then_some(())?;
        let mut value = match tree.read(line)? {
            (value, []) => value,
            (value, [b',', rest @ ..]) if commas && is_blank(rest) => value,
            _ => return None,
        };
        if value.of_type == Type::Object && !above.members(added).is_empty() {
            value = tree.complete(value, &above, added)?;
        }
        if let Some(field) = field {
            value = tree.find_member(value, field)?;
            if let Some(text) = tree.text(value, &mut room) {
                return record.take_text(wanted, text);
            }
        }
        record.take_value(wanted, &tree, value, &mut room)
    }))
}

fn is_blank(line: &[u8]) -> bool {
    line.iter().all(|byte| matches!(byte, b' ' | b'\t' | b'\r'))
}

/// What is wanted of records.
struct Wanted<'a> {
    exact: Keys,
    normal: Keys,
    normaliser: Option<Normaliser>,
    normal_fields: Vec<&'a [u8]>,
    texts: bool,
    outlines: usize,
}

impl<'a> Wanted<'a> {
    /// Takes a secret; a description of Unicode, or nothing where no normal forms are wanted; a list of the fields that
    /// these are made from; whether the records' texts are wanted; and how many outlines at most.
    fn read(arguments: &mut Arguments<'a>) -> Result<Self, Misuse> {
        let (secret, unicode) = (arguments.bytes()?, arguments.bytes()?);
        Ok(Self {
            exact: Keys::new(secret)?,
            normal: Keys::new(secret)?,
            normaliser: if unicode.is_empty() { None } else { Some(Normaliser::new(unicode)?) },
            normal_fields: arguments.list()?,
            texts: arguments.flag()?,
            outlines: arguments.number()?,
        })
    }
}

/// What is made of one line. Its outline is a small JSON text of the same shape, and empty for a record of bytes.
#[derive(Default)]
struct Record {
    content: Vec<u8>,
    normal: Vec<u8>,
    outline: Vec<u8>,
    texts: Vec<u8>, // each behind its length
}

impl Record {
    fn clear(&mut self) {
        [&mut self.content, &mut self.normal, &mut self.outline, &mut self.texts].into_iter().for_each(Vec::clear);
    }

    fn take_text(&mut self, wanted: &mut Wanted, text: &[u8]) -> Option<()> {
        if let Some(normaliser) = &mut wanted.normaliser {
            wanted.normal_fields.is_empty().then_some(())?;
            normaliser.write_text(&mut self.normal, text)?;
        }
        if wanted.texts {
            self.keep_text(text);
        }
        self.content.extend_from_slice(text);
        Some(())
    }

    fn take_value(&mut self, wanted: &mut Wanted, tree: &Tree, value: Value, room: &mut Vec<u8>) -> Option<()> {
        tree.write(&mut self.content, value);
        (self.content.len() <= RECORD_BYTES_MAX).then_some(())?;
        if let Some(normaliser) = &mut wanted.normaliser {
            match wanted.normal_fields[..] {
                [] => tree.write_normal(normaliser, &mut self.normal, value, room)?,
                [one] => tree.write_normal(normaliser, &mut self.normal, tree.find_member(value, one)?, room)?,
                ref several => {
                    let chosen = tree.members(value).iter().filter(|member| several.contains(&tree.name(member)));
                    (value.of_type == Type::Object && chosen.clone().next().is_some()).then_some(())?;
                    tree.write_normal_object(normaliser, &mut self.normal, chosen, room)?;
                }
            }
        }
        if wanted.texts {
            self.keep_texts(tree, value, room);
        }
        self.draw_outline(tree, value);
        Some(())
    }

    fn keep_text(&mut self, text: &[u8]) {
        self.texts.extend_from_slice(&(text.len() as u64).to_le_bytes());
        self.texts.extend_from_slice(text);
    }

    fn keep_texts(&mut self, tree: &Tree, value: Value, room: &mut Vec<u8>) {
        match tree.text(value, room) {
            Some(text) => self.keep_text(text),
            None => tree.members(value).iter().for_each(|member| self.keep_texts(tree, member.value, room)),
        }
    }

    /// Two values have one outline just where they have one shape (`glasslog_artifacts/datasets/record_schema.py`).
    fn draw_outline(&mut self, tree: &Tree, value: Value) {
        if value.of_type != Type::Object {
            return self.outline.push(b'0');
        }
        self.outline.push(b'{');
        for member in tree.members(value) {
            self.outline.extend_from_slice(tree.written_name(member));
            self.outline.extend_from_slice(match member.value.of_type {
                Type::Null => b":null,",
                Type::Flag => b":true,",
                Type::Number => b":0   ,",
                Type::Text | Type::EscapedText => b":\"\"  ,",
                Type::List => b":[]  ,",
                Type::Object => b":{}  ,",
            });
        }
        self.outline.truncate((self.outline.len() - 1).max(1));
        self.outline.push(b'}');
    }
}

/// Gives each line that is not blank to `take`, which returns None to leave it to Python.
///
/// Answers with the exact keys; the normal ones; the texts; how many records have none; for each line that is left how
/// many keys stand before it, how many lines, where it starts and where it ends; and a part for each outline.
fn key_lines<'a>(
    data: &'a [u8],
    mut wanted: Wanted,
    mut take: impl FnMut(&mut Wanted, &'a [u8], &mut Record) -> Option<()>,
) -> Parts {
    let (mut record, mut left, mut texts, mut without_text) = (Record::default(), Vec::new(), Vec::new(), 0);
    let (mut outlines, mut last_outline) = (HashSet::new(), Vec::new());
    let mut next = 0;
    for (number, whole) in split(data).enumerate() {
        let (start, line) = (next, whole.strip_suffix(b"\r").unwrap_or(whole));
        next += whole.len() + 1;
        if is_blank(line) {
            continue;
        }
        record.clear();
        if line.len() > RECORD_BYTES_MAX || take(&mut wanted, line, &mut record).is_none() {
            left.extend([wanted.exact.count(), number, start, next - 1]);
            continue;
        }
        wanted.exact.push(if record.outline.is_empty() { Kind::Bytes } else { Kind::Json }, &record.content);
        if wanted.normaliser.is_some() {
            wanted.normal.push(Kind::Normal, &record.normal);
        }
        texts.extend_from_slice(&record.texts);
        without_text += usize::from(record.texts.is_empty());
        if (outlines.is_empty() || record.outline != last_outline) && outlines.len() < wanted.outlines {
            last_outline.clone_from(&record.outline);
            if !outlines.contains(&last_outline) {
                outlines.insert(last_outline.clone());
            }
        }
    }
    let counts = [pack_numbers([without_text]), pack_numbers(left)];
    [wanted.exact.finish(), wanted.normal.finish(), texts].into_iter().chain(counts).chain(outlines).collect()
}
