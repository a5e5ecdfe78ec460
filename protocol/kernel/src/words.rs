//! The words of texts, and the sequences of them that an index keeps (specs/protocol/overlap.md, H1 and H2).
//!
//! All that is known of Unicode is Python's. No white space takes part in folding, so what stands between two spaces
//! can be folded apart from the rest: `list_unfolded` hands out what is not ASCII, and `find_sequences` takes it back.

use crate::blake2b::Keyed;
use crate::boundary::{pack_numbers, Arguments, Misuse, Parts};
use crate::scan::{find, mark, WIDTH};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::mem::replace;

const WORDS: usize = 8; // in a sequence
const FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;
const PLACES_BITS: u32 = 16; // of the places for words whose numbers are known
const KNOWN_BYTES: usize = 24; // longer words are hashed each time
const TEXTS_BYTES_MAX: usize = 64 << 20;
const SPAN: usize = 4 * WIDTH; // bytes of ASCII whose words are found together

// What a character is. Any other value is the length of a word in its script, which has no spaces.
const UNKNOWN: u8 = 0;
const SPACE: u8 = 1;
const NOTHING: u8 = 2;
const LETTER: u8 = 3;

/// The texts of records, as the list that the functions here take.
#[derive(Default)]
pub struct Texts {
    list: Vec<u8>,
    kept: usize, // bytes of it that are of whole records
    without_text: usize,
}

impl Texts {
    /// Begins a record, and forgets the last unless it was kept.
    pub fn begin(&mut self) {
        self.list.truncate(self.kept);
    }

    /// None: there is too much, as where each row names one long text of a dictionary.
    pub fn add(&mut self, text: &[u8]) -> Option<()> {
        (self.list.len() + text.len() <= TEXTS_BYTES_MAX).then_some(())?;
        self.list.extend_from_slice(&(text.len() as u64).to_le_bytes());
        self.list.extend_from_slice(text);
        Some(())
    }

    pub fn keep(&mut self) {
        self.without_text += usize::from(self.list.len() == self.kept);
        self.kept = self.list.len();
    }

    /// Answers with the list, and how many records have no text.
    pub fn finish(mut self) -> Parts {
        self.begin();
        vec![self.list, pack_numbers([self.without_text])]
    }
}

/// Takes a list of texts; answers with those parts of them that have to be folded, each on a line.
pub fn list_unfolded(arguments: &mut Arguments) -> Result<Parts, Misuse> {
    let mut lines = Vec::new();
    for (_, other) in arguments.list()?.into_iter().flat_map(part).filter(|(_, other)| !other.is_empty()) {
        lines.extend_from_slice(other);
        lines.push(b'\n');
    }
    Ok(vec![lines])
}

/// Takes a list of texts, the folded lines, a byte for each character, an epoch, and the largest number that is kept.
///
/// Answers with the characters that it was told nothing of. If there are none: the numbers that are kept, the place
/// of the text and of the first word of each, and how many sequences there are.
pub fn find_sequences(arguments: &mut Arguments) -> Result<Parts, Misuse> {
    let texts = arguments.list()?;
    let folded = std::str::from_utf8(arguments.bytes()?).or(Err("the folded lines are not UTF-8"))?;
    let characters = arguments.bytes()?;
    let epoch = Keyed::new(arguments.bytes()?.try_into().or(Err("an epoch is not of 32 bytes"))?);
    let largest = u64::from_le_bytes(arguments.bytes()?.try_into().or(Err("a number is not of 8 bytes"))?);
    let unknown: BTreeSet<_> = folded.chars().filter(|&one| tell(characters, one) == UNKNOWN).collect();
    if !unknown.is_empty() {
        return Ok(vec![String::from_iter(unknown).into()]);
    }
    thread_local!(static LAST: RefCell<Option<Words>> = const { RefCell::new(None) });
    let mut words = LAST.take().filter(|last| last.epoch == epoch).unwrap_or_else(|| Words::new(epoch));
    let (mut lines, mut seen) = (folded.split_terminator('\n'), 0);
    let (mut numbers, mut places, mut firsts) = (Vec::new(), Vec::new(), Vec::new());
    for (place, text) in texts.into_iter().enumerate() {
        words.numbers.clear();
        for (ascii, other) in part(text) {
            words.cut_ascii(ascii);
            if !other.is_empty() {
                words.cut_folded(lines.next().ok_or("a folded line is missing")?, characters);
            }
        }
        seen += words.numbers.len().saturating_sub(WORDS - 1);
        for (first, number) in join_words(&words.numbers).enumerate().filter(|&(_, number)| number <= largest) {
            numbers.extend_from_slice(&number.to_ne_bytes());
            places.push(place);
            firsts.push(first);
        }
    }
    LAST.set(Some(words));
    Ok(vec![Vec::new(), numbers, pack_numbers(places), pack_numbers(firsts), pack_numbers([seen])])
}

fn tell(characters: &[u8], character: char) -> u8 {
    characters.get(character as usize).copied().unwrap_or(UNKNOWN)
}

/// Yields a text as pairs of ASCII and of what is not, which reaches from one space to the next or is empty.
fn part(mut rest: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    std::iter::from_fn(move || {
        let beyond = find(rest, 0, |byte| byte >= 0x80);
        let end = find(rest, beyond, |byte| byte <= b' ');
        let start =
            if beyond == end { end } else { rest[..beyond].iter().rposition(|&byte| byte <= b' ').unwrap_or(0) };
        let start = start + usize::from(start < end && rest[start] <= b' ');
        let pair = (&rest[..start], &rest[start..end]);
        rest = &rest[end..];
        (end > 0).then_some(pair)
    })
}

/// Yields the number of each sequence of these words: two neighbours become one, three times.
fn join_words(words: &[u64]) -> impl Iterator<Item = u64> + '_ {
    let join = |left: u64, right: u64| mix(left.wrapping_mul(FACTOR).wrapping_add(right));
    let (mut last, mut twos, mut fours) = (0, [0; 2], [0; 4]); // what ended at the last words
    let ending_at = move |(at, &word): (usize, &u64)| {
        let two = join(replace(&mut last, word), word);
        let four = join(replace(&mut twos[at % 2], two), two);
        join(replace(&mut fours[at % 4], four), four)
    };
    words.iter().enumerate().map(ending_at).skip(WORDS - 1)
}

fn mix(number: u64) -> u64 {
    let number = (number ^ number >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ number >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ number >> 31
}

#[inline(always)]
fn is_of_word(byte: u8) -> bool {
    (byte.wrapping_sub(b'0') < 10) | ((byte | 0x20).wrapping_sub(b'a') < 26)
}

/// A short word, filled up with zeros.
type Short = [u64; KNOWN_BYTES / 8];

/// The last two words that came to one place, and their numbers.
#[derive(Clone, Copy, Default)]
#[repr(align(64))]
struct Known([(Short, u64); 2]);

/// The numbers of the words of one text. Those of short words are kept from text to text.
struct Words {
    epoch: Keyed,
    known: Vec<Known>,
    numbers: Vec<u64>,
    padded: Vec<u8>,
}

impl Words {
    fn new(epoch: Keyed) -> Self {
        Self { epoch, known: vec![Known::default(); 1 << PLACES_BITS], numbers: Vec::new(), padded: Vec::new() }
    }

    fn cut_ascii(&mut self, text: &[u8]) {
        // In lower case, with zeros between the words and enough of them behind the last.
        let mut padded = std::mem::take(&mut self.padded);
        padded.clear();
        padded.extend(text.iter().map(|&byte| if is_of_word(byte) { byte | 0x20 } else { 0 }));
        padded.resize(text.len() + SPAN + KNOWN_BYTES, 0);
        let (mut within, mut start) = (0, 0);
        for (at, span) in padded.chunks_exact(SPAN).take(text.len() / SPAN + 1).enumerate() {
            let marks = span.chunks_exact(WIDTH).rev().map(|some| mark(some.try_into().unwrap(), |byte| byte != 0));
            let letters = marks.fold(0, |all, marks| all << WIDTH | u64::from(marks));
            let before = letters << 1 | within;
            let (mut starts, mut ends) = (letters & !before, before & !letters);
            let take = |bits: &mut u64| {
                let place = at * SPAN + bits.trailing_zeros() as usize;
                *bits &= bits.wrapping_sub(1);
                place
            };
            while ends != 0 {
                start = if std::mem::take(&mut within) == 0 { take(&mut starts) } else { start };
                self.add(&padded[start..], take(&mut ends) - start);
            }
            start = if starts != 0 { take(&mut starts) } else { start };
            within = letters >> (SPAN - 1);
        }
        self.padded = padded;
    }

    fn cut_folded(&mut self, text: &str, characters: &[u8]) {
        let (mut word, mut script) = (std::mem::take(&mut self.padded), SPACE);
        word.clear();
        for character in text.chars().chain([' ']) {
            let kind = if character == ' ' { SPACE } else { tell(characters, character) };
            if kind != script && kind != NOTHING {
                self.add_run(&mut word, script);
                script = kind;
            }
            if kind >= LETTER {
                word.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            }
        }
        self.padded = word;
    }

    /// Takes characters of one script out of `run`. Where that has no spaces, a word begins at each.
    fn add_run(&mut self, run: &mut Vec<u8>, script: u8) {
        let size = run.len();
        if size == 0 {
            return;
        }
        run.resize(size + KNOWN_BYTES, 0);
        let edges = (0..=size).filter(|&at| run[at] & 0xc0 != 0x80);
        if script == LETTER || edges.clone().nth(script.into()).is_none() {
            self.add(run, size);
        } else {
            edges.clone().zip(edges.skip(script.into())).for_each(|(start, end)| self.add(&run[start..], end - start));
        }
        run.clear();
    }

    /// Takes the word of `size` bytes that `bytes` begin with, which are `KNOWN_BYTES` at least.
    #[inline(always)]
    fn add(&mut self, bytes: &[u8], size: usize) {
        if size > KNOWN_BYTES {
            return self.numbers.push(self.epoch.hash(&bytes[..size]));
        }
        const MASKS: [u8; 2 * KNOWN_BYTES] = {
            let (mut masks, mut at) = ([0; 2 * KNOWN_BYTES], 0);
            while at < KNOWN_BYTES {
                masks[at] = 0xff;
                at += 1;
            }
            masks
        };
        let read = |bytes: &[u8], at: usize| u64::from_ne_bytes(bytes[8 * at..][..8].try_into().unwrap());
        let (head, masks) = (&bytes[..KNOWN_BYTES], &MASKS[KNOWN_BYTES - size..][..KNOWN_BYTES]);
        let short: Short = std::array::from_fn(|at| read(head, at) & read(masks, at));
        let place = (short[0] ^ short[1].rotate_left(23) ^ short[2].rotate_left(43)).wrapping_mul(FACTOR);
        let known = &mut self.known[(place >> (64 - PLACES_BITS)) as usize].0;
        let is = |other: &Short| (short[0] ^ other[0]) | (short[1] ^ other[1]) | (short[2] ^ other[2]) == 0;
        let mut which = usize::from(is(&known[1].0));
        if !is(&known[which].0) {
            (*known, which) = ([(short, self.epoch.hash(&bytes[..size])), known[0]], 0);
        }
        self.numbers.push(known[which].1);
    }
}
