//! The lists of the words in names (specs/protocol/search.md, J19 and J20). The reference is `name_lists.py`.

use super::cbor::Item;
use super::search_words::Alphabet;
use super::walker::{Statement, ENVELOPE_TYPE};
use super::{join_pieces, split_runs};
use crate::boundary::{Arguments, Misuse, Parts};
use std::collections::BTreeSet;

const HEADER: &str = "glasslog/search-names/v1\n";
const NAME_CHARACTERS_MAX: usize = 255;
const PLACE_DIGITS: usize = 2;

/// The distinct words of an entry bundle's names, as lines.
#[derive(Default)]
pub struct NameWords(BTreeSet<String>);

impl NameWords {
    pub fn add(&mut self, statement: &Statement, alphabet: &Alphabet) {
        let Some((predicate, is_of_publisher)) = find_naming_predicate(statement) else { return };
        let owner = if is_of_publisher { " p\n" } else { " m\n" };
        let organisation = predicate.and_then(|predicate| predicate.field("organisation"));
        let stated = [
            statement.subject_names.first().copied(),
            read_text(predicate, "name"),
            read_text(predicate, "purl"),
            read_text(predicate, "identifier"),
            read_text(organisation, "name"),
            read_text(organisation, "domain"),
        ];
        for name in stated.into_iter().flatten().map(truncate).map(strip_package) {
            let joined = join_words(name);
            for text in [Some(name), (joined != name).then_some(joined.as_str())].into_iter().flatten() {
                alphabet.each_word(text, |word| {
                    self.0.insert([word, owner].concat());
                });
            }
        }
    }

    pub fn finish(self) -> Vec<u8> {
        String::from_iter(self.0).into_bytes()
    }
}

/// Returns the predicate, from inside any envelope, and whether it is a publisher's; None if the type names nothing.
fn find_naming_predicate<'a>(statement: &Statement<'a>) -> Option<(Option<Item<'a>>, bool)> {
    let is_envelope = statement.predicate_type == ENVELOPE_TYPE;
    let (predicate_type, predicate) = if is_envelope {
        let envelope = statement.predicate?;
        (envelope.text_field("predicateType")?, envelope.field("predicate"))
    } else {
        (statement.predicate_type, statement.predicate)
    };
    let kind = predicate_type.strip_prefix("urn:glasslog:predicate:")?.strip_suffix(":v1")?;
    let names_something = matches!(kind, "model" | "release" | "dataset" | "author" | "publisher");
    // A restated lineage is no claim of the member who logged it (PB10).
    (names_something && read_text(predicate, "format") != Some("restated"))
        .then_some((predicate, is_envelope || kind == "publisher"))
}

fn read_text<'a>(map: Option<Item<'a>>, name: &str) -> Option<&'a str> {
    map?.text_field(name)
}

fn truncate(name: &str) -> &str {
    name.char_indices().nth(NAME_CHARACTERS_MAX).map_or(name, |(end, _)| &name[..end])
}

/// Returns a package URL without its type and version, and any other name unchanged.
fn strip_package(name: &str) -> &str {
    match name.strip_prefix("pkg:").and_then(|rest| rest.split_once('/')) {
        Some((_, package)) => package.split_once('@').map_or(package, |(before, _)| before),
        None => name,
    }
}

/// Drops single separators between ASCII letters.
fn join_words(name: &str) -> String {
    let is_letter = |at: usize| name.as_bytes().get(at).is_some_and(u8::is_ascii_alphabetic);
    let is_dropped = |at: usize, character: char| {
        matches!(character, '-' | '_' | ' ' | '.') && at > 0 && is_letter(at - 1) && is_letter(at + 1)
    };
    name.char_indices().filter(|&(at, character)| !is_dropped(at, character)).map(|(_, character)| character).collect()
}

/// Takes a bundle's lines, its place in the range, and the number of name lists; answers with each list's postings.
pub fn post_names(arguments: &mut Arguments) -> Result<Parts, Misuse> {
    let lines = std::str::from_utf8(arguments.bytes()?).or(Err("the lines are not UTF-8"))?;
    let place = format!(" {:02x}\n", arguments.number()?);
    let mut lists = vec![Vec::new(); arguments.number()?];
    for line in lines.split_terminator('\n') {
        let first = line.chars().next().ok_or("a line is empty")?;
        let number = (first as usize).checked_rem(lists.len()).ok_or("there is no name list")?;
        lists[number].extend(line.bytes().chain(place.bytes()));
    }
    Ok(join_pieces(&lists))
}

/// Takes all postings of a name list, in any order; answers with the list.
pub fn make_name_list(arguments: &mut Arguments) -> Result<Parts, Misuse> {
    let lines = arguments.bytes()?.split(|&byte| byte == b'\n');
    let mut postings: Vec<_> = lines.filter(|line| !line.is_empty()).collect();
    postings.sort_unstable();
    let mut list = Vec::from(HEADER);
    for run in split_runs(&postings, |first, other| split_place(first).0 == split_place(other).0) {
        list.extend_from_slice(split_place(run[0]).0);
        run.iter().for_each(|posting| list.extend_from_slice(split_place(posting).1));
        list.push(b'\n');
    }
    Ok(vec![list])
}

fn split_place(posting: &[u8]) -> (&[u8], &[u8]) {
    posting.split_at(posting.len().saturating_sub(PLACE_DIGITS))
}
