//! One pass over an entry, which validates it and notes its names and digests (specs/protocol/log.md, L2 and L4).
//!
//! The reference is `glasslog.encoding.statement.decode_statement`, and the limits are those of `glasslog.limits`.

use super::cbor::{Item, Reader, Token};

pub const STATEMENT_START: [u8; 2] = [0x84, 0x00];
pub const SEALED_START: [u8; 2] = [0x84, 0x01];
pub const SIGNED_START: [u8; 1] = [0xd2];
pub const ENVELOPE_TYPE: &str = "urn:glasslog:predicate:relayed:v1";

const STATEMENT_TYPE: &str = "https://in-toto.io/Statement/v1";
const STATEMENT_BYTES_MAX: usize = 60_000;
const STATEMENT_DEPTH_MAX: usize = 15;
const SUBJECTS_MAX: u64 = 64;
const COMMITMENT_BYTES: usize = 32;

/// The part of `glasslog.rule_versions.Rules` that concerns entries.
#[derive(Clone, Copy)]
pub struct Rules {
    /// Whether unnamed subjects and unknown top-level fields are valid.
    pub any_statement: bool,
}

/// The rules that accept the entries of every version.
pub const ANY_VERSION: Rules = Rules { any_statement: true };

pub struct Entry<'a> {
    pub author: &'a str,
    pub number: u64,
    pub content: Content<'a>,
}

pub enum Content<'a> {
    Statement(Statement<'a>),
    Commitment(&'a [u8]),
}

#[derive(Default)]
pub struct Statement<'a> {
    pub encoded: &'a [u8],
    pub predicate_type: &'a str,
    pub predicate: Option<Item<'a>>,
    /// One name for each subject, which is empty if the subject has none.
    pub subject_names: Vec<&'a str>,
    pub subject_digests: Vec<DigestValue<'a>>,
    /// The digests anywhere in the predicate, except empty ones.
    pub mentions: Vec<DigestValue<'a>>,
}

/// A string in a map that is named `digest`.
#[derive(Clone, Copy)]
pub struct DigestValue<'a> {
    pub bytes: &'a [u8],
    pub is_text: bool,
}

/// Returns a valid attestation entry or sealed entry; None for any other bytes.
pub fn read_entry(leaf: &[u8], rules: Rules) -> Option<Entry<'_>> {
    read_counting_tokens(leaf, rules).0
}

/// Returns the result of `read_entry`, and the number of CBOR tokens that it read.
pub fn read_counting_tokens(leaf: &[u8], rules: Rules) -> (Option<Entry<'_>>, usize) {
    let Some(after_start) = leaf.get(2..) else { return (None, 0) };
    let mut walker = Walker { reader: Reader::new(after_start), rules, found: Statement::default() };
    let entry = walker.read_entry(&leaf[..2]);
    (entry, walker.reader.tokens())
}

/// Where a value is in its statement.
#[derive(Clone, Copy)]
struct Position {
    depth: usize, // the number of containers around the value
    is_in_predicate: bool,
    is_named_digest: bool,
}

impl Position {
    const STATEMENT: Self = Self { depth: 0, is_in_predicate: false, is_named_digest: false };
    const PREDICATE: Self = Self { depth: 1, is_in_predicate: true, is_named_digest: false };
    const SUBJECT: Self = Self { depth: 2, is_in_predicate: false, is_named_digest: false };

    fn item(self) -> Self {
        Self { depth: self.depth + 1, is_named_digest: false, ..self }
    }

    fn field(self, key: &str) -> Self {
        Self { depth: self.depth + 1, is_named_digest: key == "digest", ..self }
    }
}

/// Each method reads one item, and returns None if that breaks a rule.
struct Walker<'a> {
    reader: Reader<'a>,
    rules: Rules,
    found: Statement<'a>,
}

impl<'a> Walker<'a> {
    fn read_entry(&mut self, start: &[u8]) -> Option<Entry<'a>> {
        require(start == STATEMENT_START || start == SEALED_START)?;
        let author = self.reader.text()?;
        let Token::Unsigned(number) = self.reader.token()? else { return None };
        let content = if start == STATEMENT_START {
            self.read_statement()?;
            Content::Statement(std::mem::take(&mut self.found))
        } else {
            Content::Commitment(self.reader.bytes().filter(|commitment| commitment.len() == COMMITMENT_BYTES)?)
        };
        self.reader.rest().is_empty().then_some(Entry { author, number, content })
    }

    fn read_statement(&mut self) -> Option<()> {
        self.found.encoded = self.reader.rest();
        require(self.found.encoded.len() <= STATEMENT_BYTES_MAX)?;
        let mut statement_type = "";
        let count = self.reader.map()?;
        self.read_fields(count, |walker, key| {
            match key {
                "_type" => statement_type = walker.reader.text()?,
                "predicateType" => walker.found.predicate_type = walker.reader.text()?,
                "subject" => walker.read_subjects()?,
                "predicate" => walker.read_predicate()?,
                _ if walker.rules.any_statement => walker.read_value(Position::STATEMENT.field(key))?,
                _ => return None,
            }
            Some(())
        })?;
        require(statement_type == STATEMENT_TYPE)?;
        require(is_uri(self.found.predicate_type))?;
        require(!self.found.subject_names.is_empty())
    }

    fn read_subjects(&mut self) -> Option<()> {
        let Token::Array(count @ 1..=SUBJECTS_MAX) = self.reader.token()? else { return None };
        (0..count).try_for_each(|_| self.read_subject())
    }

    fn read_subject(&mut self) -> Option<()> {
        let mut name = "";
        let digests_before = self.found.subject_digests.len();
        let count = self.reader.map()?;
        self.read_fields(count, |walker, key| {
            match key {
                "name" => name = walker.reader.text()?,
                "digest" => walker.read_subject_digests()?,
                _ => walker.read_value(Position::SUBJECT.field(key))?,
            }
            Some(())
        })?;
        self.found.subject_names.push(name);
        require(!name.is_empty() || self.rules.any_statement)?;
        require(self.found.subject_digests.len() > digests_before)
    }

    fn read_subject_digests(&mut self) -> Option<()> {
        let count = self.reader.map()?;
        self.read_fields(count, |walker, algorithm| {
            let digest = walker.read_digest()?;
            walker.found.subject_digests.push(digest);
            require(!algorithm.is_empty() && !digest.bytes.is_empty())
        })
    }

    fn read_predicate(&mut self) -> Option<()> {
        self.found.predicate = Some(Item(self.reader.rest()));
        let count = self.reader.map()?;
        self.read_map(count, Position::PREDICATE)
    }

    /// Reads any value that JSON can express.
    fn read_value(&mut self, position: Position) -> Option<()> {
        match self.reader.token()? {
            Token::Array(_) | Token::Map(_) if position.depth >= STATEMENT_DEPTH_MAX => None,
            Token::Array(count) => (0..count).try_for_each(|_| self.read_value(position.item())),
            Token::Map(count) => self.read_map(count, position),
            Token::Bytes(_) => None,
            Token::Unsigned(_) | Token::Text(_) | Token::Other => Some(()),
        }
    }

    fn read_map(&mut self, count: u64, position: Position) -> Option<()> {
        self.read_fields(count, |walker, key| {
            if !(position.is_named_digest && walker.reader.is_at_string()) {
                return walker.read_value(position.field(key));
            }
            let digest = walker.read_digest()?;
            if position.is_in_predicate && !digest.bytes.is_empty() {
                walker.found.mentions.push(digest);
            }
            Some(())
        })
    }

    /// Reads a digest, which must be bytes exactly if its JSON form is lowercase hexadecimal.
    fn read_digest(&mut self) -> Option<DigestValue<'a>> {
        match self.reader.token()? {
            Token::Bytes(bytes) if !bytes.is_empty() => Some(DigestValue { bytes, is_text: false }),
            Token::Text(text) if !is_lowercase_hex(text) => Some(DigestValue { bytes: text.as_bytes(), is_text: true }),
            _ => None,
        }
    }

    /// Reads a map's keys, which must be texts in canonical order, and calls `read_value` after each.
    fn read_fields(&mut self, count: u64, mut read_value: impl FnMut(&mut Self, &'a str) -> Option<()>) -> Option<()> {
        let mut last = None;
        for _ in 0..count {
            let key = self.reader.text()?;
            let rank = Some((key.len(), key)); // encoded texts sort by their length first
            require(rank > last)?;
            last = rank;
            read_value(self, key)?;
        }
        Some(())
    }
}

fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}

fn is_lowercase_hex(text: &str) -> bool {
    !text.is_empty() && text.len() % 2 == 0 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// Whether a text is a scheme, a colon, and printable ASCII without spaces.
fn is_uri(text: &str) -> bool {
    text.split_once(':').is_some_and(|(scheme, rest)| {
        scheme.starts_with(|first: char| first.is_ascii_alphabetic())
            && scheme.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'.' | b'-'))
            && !rest.is_empty()
            && rest.bytes().all(|byte| byte.is_ascii_graphic())
    })
}
