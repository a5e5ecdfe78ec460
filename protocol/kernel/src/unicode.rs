//! Normalisation Form C (UAX #15) and white space, by what the calling Python says of characters.
//!
//! The kernel has no tables of its own, so it cannot be of another version of Unicode than that Python.

use crate::boundary::Misuse;
use crate::scan::find;
use crate::utf8;
use std::collections::HashMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

const MARK_OF_ORDER: u32 = 0xfeff; // which normal forms leave out

// Hangul is composed by arithmetic (Unicode, 3.12).
const LEADS: Range<u32> = 0x1100..0x1113;
const VOWELS: Range<u32> = 0x1161..0x1176;
const TAILS: Range<u32> = 0x11a8..0x11c3;
const SYLLABLES: Range<u32> = 0xac00..0xd7a4;
const PER_VOWEL: u32 = 28;
const PER_LEAD: u32 = 21 * PER_VOWEL;

/// What is known of a character. The default is that of most: nothing happens to it, whatever stands before it.
#[derive(Clone, Copy, Default, PartialEq)]
pub struct Traits {
    class: u8, // its canonical combining class
    flags: u8,
}

const SPACE: u8 = 1;
const UNSTABLE: u8 = 2; // it is replaced, or may join what stands before it

impl Traits {
    pub fn is_space(self) -> bool {
        self.flags & SPACE != 0
    }

    /// Whether it is sure to stay as and where it is behind a character of these traits.
    #[inline(always)]
    pub fn stays_behind(self, before: Self) -> bool {
        self.flags & UNSTABLE == 0 && (self.class == 0 || self.class >= before.class)
    }

    /// Whether what stands before it is normalised apart from it and all that follows.
    fn is_boundary(self) -> bool {
        self.flags & UNSTABLE == 0 && self.class == 0
    }
}

pub struct Unicode {
    description: Vec<u8>,
    traits: Vec<Traits>,
    decompositions: HashMap<u32, Vec<u32>>,
    compositions: Vec<([u32; 2], u32)>, // sorted
}

impl Unicode {
    /// Returns what `describe_unicode` of Python describes. The last is kept, for the next piece needs it again.
    pub fn of(description: &[u8]) -> Result<Arc<Self>, Misuse> {
        static LAST: Mutex<Option<Arc<Unicode>>> = Mutex::new(None);
        let mut last = LAST.lock().unwrap_or_else(PoisonError::into_inner);
        match &*last {
            Some(known) if known.description == description => Ok(known.clone()),
            _ => Ok(last.insert(Arc::new(Self::read(description).ok_or("no description of Unicode")?)).clone()),
        }
    }

    /// The first line says how many code points are described; each other one is a letter and numbers.
    fn read(description: &[u8]) -> Option<Self> {
        let mut lines = std::str::from_utf8(description).ok()?.lines();
        let mut traits = vec![Traits::default(); lines.next()?.parse().ok()?];
        let (mut decompositions, mut compositions) = (HashMap::new(), Vec::new());
        let mut unstable: Vec<u32> = VOWELS.chain(TAILS).chain([MARK_OF_ORDER]).collect();
        for line in lines {
            let (letter, numbers) = line.split_once(' ')?;
            let numbers: Vec<u32> = numbers.split(' ').map(|number| number.parse().ok()).collect::<Option<_>>()?;
            match (letter, &numbers[..]) {
                ("s", &[space]) => traits.get_mut(space as usize)?.flags |= SPACE,
                ("c", &[mark, class]) => traits.get_mut(mark as usize)?.class = class.try_into().ok()?,
                ("d", &[whole, ref parts @ ..]) => drop(decompositions.insert(whole, parts.to_vec())),
                ("p", &[whole, first, second]) => compositions.push(([first, second], whole)),
                ("x", &[replaced]) => unstable.push(replaced),
                _ => return None,
            }
        }
        compositions.sort_unstable();
        for code in unstable.into_iter().chain(compositions.iter().map(|([_, second], _)| *second)) {
            traits.get_mut(code as usize)?.flags |= UNSTABLE;
        }
        for (&whole, parts) in &decompositions {
            if !traits.get(*parts.first()? as usize)?.is_boundary() {
                traits.get_mut(whole as usize)?.flags |= UNSTABLE;
            }
        }
        Some(Self { description: description.to_vec(), traits, decompositions, compositions })
    }

    /// None: the character is not described.
    #[inline(always)]
    pub fn traits(&self, code: u32) -> Option<Traits> {
        self.traits.get(code as usize).copied()
    }

    /// Writes valid UTF-8 in NFC and without U+FEFF. None: a character is not described.
    pub fn compose(&self, out: &mut Vec<u8>, text: &[u8]) -> Option<()> {
        let mut characters = Vec::new();
        let (mut written, mut boundary, mut at, mut before) = (0, 0, 0, Traits::default());
        while at < text.len() {
            if text[at].is_ascii() {
                at = find(text, at, |byte| !byte.is_ascii());
                (boundary, before) = (at - 1, Traits::default());
                continue;
            }
            let (code, end) = utf8::read(text, at);
            let traits = self.traits(code)?;
            if traits.stays_behind(before) {
                boundary = if traits.is_boundary() { at } else { boundary };
                (at, before) = (end, traits);
                continue;
            }
            out.extend_from_slice(&text[written..boundary]);
            at = self.decompose(&mut characters, text, boundary)?;
            self.join(&mut characters);
            characters.drain(..).for_each(|(code, _)| utf8::write(out, code));
            (written, boundary, before) = (at, at, Traits::default());
        }
        out.extend_from_slice(&text[written..]);
        Some(())
    }

    /// Collects the parts of the characters up to the next boundary, each with its class, and returns where that is.
    fn decompose(&self, characters: &mut Vec<(u32, u8)>, text: &[u8], start: usize) -> Option<usize> {
        let mut at = start;
        while at < text.len() {
            let (code, end) = utf8::read(text, at);
            if self.traits(code)?.is_boundary() && at > start {
                break;
            }
            if code != MARK_OF_ORDER {
                // A syllable of Hangul stays whole: its parts would only be joined again.
                for &part in self.decompositions.get(&code).map_or(&[code][..], Vec::as_slice) {
                    characters.push((part, self.traits(part)?.class));
                }
            }
            at = end;
        }
        characters.split_mut(|&(_, class)| class == 0).for_each(|marks| marks.sort_by_key(|&(_, class)| class));
        Some(at)
    }

    /// Joins each character to the last one of class 0, where there is such a pair and nothing between blocks it.
    fn join(&self, characters: &mut Vec<(u32, u8)>) {
        let (mut kept, mut starter) = (0, None);
        for at in 0..characters.len() {
            let (code, class) = characters[at];
            let reached = starter.filter(|&starter| starter + 1 == kept || characters[kept - 1].1 < class);
            match reached.and_then(|starter: usize| Some((starter, self.find_whole(characters[starter].0, code)?))) {
                Some((starter, whole)) => characters[starter].0 = whole,
                None => {
                    starter = if class == 0 { Some(kept) } else { starter };
                    characters[kept] = (code, class);
                    kept += 1;
                }
            }
        }
        characters.truncate(kept);
    }

    fn find_whole(&self, first: u32, second: u32) -> Option<u32> {
        if LEADS.contains(&first) && VOWELS.contains(&second) {
            return Some(SYLLABLES.start + (first - LEADS.start) * PER_LEAD + (second - VOWELS.start) * PER_VOWEL);
        }
        if SYLLABLES.contains(&first) && (first - SYLLABLES.start) % PER_VOWEL == 0 && TAILS.contains(&second) {
            return Some(first + 1 + second - TAILS.start);
        }
        let place = self.compositions.binary_search_by_key(&[first, second], |(pair, _)| *pair).ok()?;
        Some(self.compositions[place].1)
    }
}
