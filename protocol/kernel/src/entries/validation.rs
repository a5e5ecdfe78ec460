//! Validation of an author's consecutive entries (specs/protocol/log.md, L6).

use super::walker::{read_counting_tokens, Rules};
use crate::boundary::{pack_numbers, Arguments, Misuse, Parts};

/// Takes joined entries, their sizes, their author, the first entry's number, and the rules' `any_statement`.
///
/// Answers with the positions of the entries that it does not accept, and the number of CBOR tokens that it read.
pub fn screen_entries(arguments: &mut Arguments) -> Result<Parts, Misuse> {
    let (mut rest, sizes) = (arguments.bytes()?, arguments.numbers()?);
    let (author, first) = (arguments.bytes()?, arguments.wide_number()?);
    let rules = Rules { any_statement: arguments.flag()? };
    let (mut unaccepted, mut total) = (Vec::new(), 0);
    for (position, size) in sizes.into_iter().enumerate() {
        let leaf = rest.get(..size).ok_or("the entries are cut short")?;
        rest = &rest[size..];
        let (entry, tokens) = read_counting_tokens(leaf, rules);
        total += tokens;
        let number = first.checked_add(position as u64);
        if !entry.is_some_and(|entry| entry.author.as_bytes() == author && Some(entry.number) == number) {
            unaccepted.push(position);
        }
    }
    Ok(vec![pack_numbers(unaccepted), pack_numbers([total])])
}
