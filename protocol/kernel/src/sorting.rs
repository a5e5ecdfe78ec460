//! Sorting keys into entries: a key of 32 bytes and how often it came, 8 bytes (specs/protocol/datasets.md, D12).

use crate::boundary::{Arguments, Misuse, Parts};

pub const KEY: usize = 32;
pub const ENTRY: usize = 40;

/// Takes keys; answers with their entries in ascending order.
pub fn sort_keys(arguments: &mut Arguments) -> Result<Parts, Misuse> {
    Ok(vec![count::<KEY>(arguments.bytes()?, |_| 1)?])
}

/// Takes entries in any order; answers with them in ascending order, those of one key as one.
pub fn merge_entries(arguments: &mut Arguments) -> Result<Parts, Misuse> {
    Ok(vec![count::<ENTRY>(arguments.bytes()?, |entry| read_word(&entry[KEY..]))?])
}

/// Returns the first 8 bytes as a number.
pub fn read_word(bytes: &[u8]) -> u64 {
    u64::from_be_bytes(bytes[..8].try_into().expect("8 bytes"))
}

/// Returns the entries of items of `SIZE` bytes, which begin with their keys.
fn count<const SIZE: usize>(items: &[u8], times: impl Fn(&[u8]) -> u64) -> Result<Vec<u8>, Misuse> {
    if items.len() % SIZE != 0 {
        return Err("a key or an entry is cut short");
    }
    // One number holds the beginning of a key above its place: numbers are sorted far faster than keys.
    let places = (items.len() / SIZE).next_power_of_two() as u64 - 1;
    let item = |number: u64| &items[(number & places) as usize * SIZE..][..SIZE];
    let mut numbers: Vec<_> =
        items.chunks_exact(SIZE).zip(0..).map(|(one, at)| read_word(one) & !places | at).collect();
    numbers.sort_unstable();
    let mut first = 0;
    while first < numbers.len() {
        let alike = numbers[first..].iter().take_while(|&&number| (number ^ numbers[first]) <= places).count();
        if alike > 1 {
            numbers[first..first + alike].sort_unstable_by_key(|&number| &item(number)[..KEY]);
        }
        first += alike;
    }
    // Gathering has a loop of its own, in which nothing waits for what is fetched from afar.
    let mut entries = vec![0; numbers.len() * ENTRY];
    for (entry, &number) in entries.chunks_exact_mut(ENTRY).zip(&numbers) {
        entry[..KEY].copy_from_slice(&item(number)[..KEY]);
        entry[KEY..].copy_from_slice(&times(item(number)).to_be_bytes());
    }
    add_up(&mut entries);
    Ok(entries)
}

/// Makes one entry of neighbours that have the same key.
fn add_up(entries: &mut Vec<u8>) {
    let mut last = 0;
    for at in (ENTRY..entries.len()).step_by(ENTRY) {
        if entries[last..][..KEY] == entries[at..][..KEY] {
            let sum = read_word(&entries[last + KEY..]) + read_word(&entries[at + KEY..]);
            entries[last + KEY..last + ENTRY].copy_from_slice(&sum.to_be_bytes());
        } else {
            last += ENTRY;
            entries.copy_within(at..at + ENTRY, last);
        }
    }
    entries.truncate(last + ENTRY);
}
