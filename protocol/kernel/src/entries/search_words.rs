//! The search words of a name (specs/protocol/search.md, J4). The reference is `search_keys.list_words`.
//!
//! Python supplies the tables of characters.

use super::split_runs;
use crate::boundary::{Arguments, Misuse};

#[derive(Clone, Copy, PartialEq)]
enum Class {
    Separator,
    Digit,
    Letter,
    /// Of a script without spaces, whose words are its characters and their pairs.
    Unspaced,
}

#[derive(Clone, Copy)]
struct Character {
    narrowed: char,
    folded: char,
    class: Class,
}

/// Sorted pairs of characters: the first and the last of a range, or a character and its replacement.
struct Table(Vec<(char, char)>);

impl Table {
    fn take(arguments: &mut Arguments) -> Result<Self, Misuse> {
        let text = std::str::from_utf8(arguments.bytes()?).or(Err("a table is not UTF-8"))?;
        let mut pairs: Vec<_> = text.chars().step_by(2).zip(text.chars().skip(1).step_by(2)).collect();
        pairs.sort_unstable();
        Ok(Self(pairs))
    }

    fn has_in_range(&self, character: char) -> bool {
        self.0.iter().take_while(|(first, _)| *first <= character).any(|(_, last)| character <= *last)
    }

    fn replace(&self, character: char) -> char {
        self.0.binary_search_by_key(&character, |pair| pair.0).map_or(character, |at| self.0[at].1)
    }
}

pub struct Alphabet {
    dropped: Table,
    separators: Table,
    unspaced: Table,
    narrowed: Table,
    folded: Table,
    ascii: Vec<Option<Character>>, // the results of `look_up`
}

impl Alphabet {
    /// Takes the fields of `glasslog_kernel.explorer_index.Alphabet`.
    pub fn take(arguments: &mut Arguments) -> Result<Self, Misuse> {
        let mut alphabet = Self {
            dropped: Table::take(arguments)?,
            separators: Table::take(arguments)?,
            unspaced: Table::take(arguments)?,
            narrowed: Table::take(arguments)?,
            folded: Table::take(arguments)?,
            ascii: Vec::new(),
        };
        alphabet.ascii = ('\0'..='\x7f').map(|character| alphabet.look_up(character)).collect();
        Ok(alphabet)
    }

    /// Calls `take` with each word of a name. A word may come more than once.
    pub fn each_word(&self, name: &str, mut take: impl FnMut(&str)) {
        let describe = |one: char| self.ascii.get(one as usize).copied().unwrap_or_else(|| self.look_up(one));
        let characters: Vec<_> = name.chars().filter_map(describe).collect();
        let mut word = String::new();
        let mut emit = |part: &[Character]| {
            word.clear();
            word.extend(part.iter().map(|character| character.folded));
            take(&word);
        };
        for run in split_runs(&characters, |first, other| first.class == other.class) {
            match run[0].class {
                Class::Separator => {}
                Class::Digit => emit(run),
                Class::Letter => {
                    emit(run);
                    each_hump(run, &mut emit);
                }
                Class::Unspaced => run.chunks(1).chain(run.windows(2)).for_each(&mut emit),
            }
        }
    }

    /// Returns None for a character that is dropped.
    fn look_up(&self, character: char) -> Option<Character> {
        if self.dropped.has_in_range(character) {
            return None;
        }
        let narrowed = self.narrowed.replace(character);
        let folded = self.folded.replace(narrowed);
        let class = if self.unspaced.has_in_range(folded) {
            Class::Unspaced
        } else if folded.is_ascii_digit() {
            Class::Digit
        } else if self.separators.has_in_range(folded) {
            Class::Separator
        } else {
            Class::Letter
        };
        Some(Character { narrowed, folded, class })
    }
}

/// Calls `take` with the parts of a word in camel case, such as `Tiny` and `Llama`; never for any other word.
fn each_hump(word: &[Character], mut take: impl FnMut(&[Character])) {
    let mut start = 0;
    for at in 1..word.len() {
        if word[at - 1].narrowed.is_ascii_lowercase() && word[at].narrowed.is_ascii_uppercase() {
            take(&word[start..at]);
            start = at;
        }
    }
    if start > 0 {
        take(&word[start..]);
    }
}
