//! The keys of records that are whole files, or samples of such (D2, D15). `glasslog_artifacts/datasets/record_digests.py` defines them.

use crate::boundary::{pack_numbers, Arguments, Misuse, Parts};
use crate::canonical::compare_names;
use crate::normal::Normaliser;
use crate::records::{Blinding, Keys, Kind};
use crate::scan::find;
use crate::sha256::{Batch, Digest};
use crate::utf8;
use std::collections::HashSet;

const TEXT_BYTES_MAX: usize = 1 << 20; // of a file that says its text, and not only its digest
const HEX: &[u8; 16] = b"0123456789abcdef";

/// A file; `name` is that of its part, where it is of a sample.
struct File<'a> {
    name: &'a [u8],
    content: &'a [u8],
    digest: Digest,
}

impl File<'_> {
    fn is_text(&self) -> bool {
        let size = self.content.len();
        size <= TEXT_BYTES_MAX && find(self.content, 0, |byte| byte == 0) == size && utf8::is_valid(self.content)
    }
}

/// A file of a sample, and whether it is text.
type Part<'a> = (&'a File<'a>, bool);

/// Takes the files' bytes, one after another; their sizes; the names of their parts between zeros; how many each sample
/// has, or nothing where each file is a record; a secret; a description of Unicode, or nothing where no normal forms are
/// wanted; a list of the fields that these are made from; and how many shapes to tell apart.
///
/// Answers with the exact keys, the normal ones, which records are left to Python, and which are the first of a shape.
pub fn key_contents(arguments: &mut Arguments) -> Result<Parts, Misuse> {
    let files = read_files(arguments.bytes()?, &read_numbers(arguments.bytes()?), arguments.bytes()?)?;
    let (counts, secret, unicode) = (read_numbers(arguments.bytes()?), arguments.bytes()?, arguments.bytes()?);
    let (fields, shapes_max) = (arguments.list()?, arguments.number()?);
    let normaliser = if unicode.is_empty() { None } else { Some(Normaliser::new(unicode)?) };
    let mut normal = Normal { normaliser, fields, keys: Keys::new(secret)?, room: Vec::new(), left: Vec::new() };
    let (exact, unlike) = if counts.is_empty() {
        (key_files(&files, secret, &mut normal)?, (0..files.len().min(1)).collect())
    } else {
        key_samples(&files, &counts, Keys::new(secret)?, &mut normal, shapes_max)?
    };
    Ok(vec![exact, normal.keys.finish(), pack_numbers(normal.left), pack_numbers(unlike)])
}

fn read_numbers(bytes: &[u8]) -> Vec<usize> {
    bytes.chunks_exact(8).flat_map(<[u8; 8]>::try_from).map(|one| u64::from_ne_bytes(one) as usize).collect()
}

fn read_files<'a>(mut data: &'a [u8], sizes: &[usize], names: &'a [u8]) -> Result<Vec<File<'a>>, Misuse> {
    let (mut contents, mut batch) = (Vec::new(), Batch::default());
    for &size in sizes {
        let content = data.get(..size).ok_or("the files are cut short")?;
        batch.push(&[Kind::Bytes.prefix(), content]);
        contents.push(content);
        data = &data[size..];
    }
    let mut names = names.split(|&byte| byte == 0);
    let file = |(content, digest)| File { name: names.next().unwrap_or_default(), content, digest };
    Ok(contents.into_iter().zip(batch.finish()).map(file).collect())
}

/// Makes the keys of normal forms, and notes the records that it is not sure of.
struct Normal<'a> {
    normaliser: Option<Normaliser>,
    fields: Vec<&'a [u8]>,
    keys: Keys,
    room: Vec<u8>,
    left: Vec<usize>,
}

impl Normal<'_> {
    /// Takes the record at this place by what writes its normal form, and returns whether it is not left to Python.
    fn take(&mut self, at: usize, write: impl FnOnce(&mut Normaliser, &mut Vec<u8>, &[&[u8]]) -> Option<()>) -> bool {
        let Some(normaliser) = &mut self.normaliser else { return true };
        self.room.clear();
        let is_sure = write(normaliser, &mut self.room, &self.fields).is_some();
        if is_sure {
            self.keys.push(Kind::Normal, &self.room);
        } else {
            self.left.push(at);
        }
        is_sure
    }
}

fn key_files(files: &[File], secret: &[u8], normal: &mut Normal) -> Result<Vec<u8>, Misuse> {
    let mut digests = Vec::new();
    for (at, file) in files.iter().enumerate() {
        let is_sure = normal.take(at, |normaliser, out, fields| {
            if file.is_text() {
                fields.is_empty().then_some(())?;
                return normaliser.write_text(out, file.content);
            }
            out.push(0);
            out.extend_from_slice(&file.digest);
            Some(())
        });
        digests.extend(is_sure.then_some(file.digest));
    }
    if let Some(blinding) = Blinding::of(secret)? {
        blinding.blind(&mut digests);
    }
    Ok(digests.concat())
}

fn key_samples(
    mut files: &[File],
    counts: &[usize],
    mut exact: Keys,
    normal: &mut Normal,
    shapes_max: usize,
) -> Result<(Vec<u8>, Vec<usize>), Misuse> {
    let (mut shapes, mut unlike, mut content) = (HashSet::new(), Vec::new(), Vec::new());
    for (at, &count) in counts.iter().enumerate() {
        let sample = files.get(..count).ok_or("a sample has more parts than there are files")?;
        files = &files[count..];
        let mut parts: Vec<Part> = sample.iter().map(|file| (file, file.is_text())).collect();
        parts.sort_by(|one, other| compare_names(one.0.name, other.0.name));
        let shape = || parts.iter().map(|(file, is_text)| (file.name, *is_text)).collect::<Vec<_>>();
        if shapes.len() < shapes_max && shapes.insert(shape()) {
            unlike.push(at);
        }
        if normal.take(at, |normaliser, out, fields| write_normal_sample(normaliser, out, &parts, fields)) {
            parts.sort_by_key(|(file, _)| file.name);
            write_sample(&mut content, &parts);
            exact.push(Kind::Sample, &content);
        }
    }
    Ok((exact.finish(), unlike))
}

/// Puts the CBOR list of names and digests into `out`.
fn write_sample(out: &mut Vec<u8>, parts: &[Part]) {
    const BYTES: u8 = 2;
    const TEXT: u8 = 3;
    const LIST: u8 = 4;
    out.clear();
    write_head(out, LIST, parts.len());
    for (file, _) in parts {
        write_head(out, LIST, 2);
        write_head(out, TEXT, file.name.len());
        out.extend_from_slice(file.name);
        write_head(out, BYTES, file.digest.len());
        out.extend_from_slice(&file.digest);
    }
}

/// Writes the shortest head of a CBOR item of this major type.
fn write_head(out: &mut Vec<u8>, major: u8, size: usize) {
    let (mark, width) = match size as u64 {
        small @ 0..=23 => (small as u8, 0),
        24..=0xff => (24, 1),
        0x100..=0xffff => (25, 2),
        0x1_0000..=0xffff_ffff => (26, 4),
        _ => (27, 8),
    };
    out.push((major << 5) | mark);
    out.extend_from_slice(&(size as u64).to_be_bytes()[8 - width..]);
}

fn write_normal_sample(normaliser: &mut Normaliser, out: &mut Vec<u8>, parts: &[Part], fields: &[&[u8]]) -> Option<()> {
    let chosen = parts.iter().filter(|(file, _)| fields.is_empty() || fields.contains(&file.name));
    let first = chosen.clone().next()?;
    if fields.len() == 1 {
        return write_normal_part(normaliser, out, first);
    }
    normaliser.write_object(out, chosen.map(|part| (part.0.name, part)), write_normal_part)
}

fn write_normal_part(normaliser: &mut Normaliser, out: &mut Vec<u8>, &(file, is_text): &Part) -> Option<()> {
    if is_text {
        return normaliser.write_text(out, file.content);
    }
    out.extend_from_slice(b"{\"$sha256\":\"");
    out.extend(file.digest.iter().flat_map(|byte| [HEX[usize::from(byte >> 4)], HEX[usize::from(byte & 15)]]));
    out.extend_from_slice(b"\"}");
    Some(())
}
