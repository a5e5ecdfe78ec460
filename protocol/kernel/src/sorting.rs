//! Sorting keys into entries: a key of 32 bytes and how often it came, 8 bytes (specs/datasets.md, D12).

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
    let mut entries = Vec::with_capacity(numbers.len() * ENTRY);
    let mut add = |same: &[u64]| {
        entries.extend_from_slice(&item(same[0])[..KEY]);
        entries.extend_from_slice(&same.iter().map(|&number| times(item(number))).sum::<u64>().to_be_bytes());
    };
    for alike in numbers.chunk_by_mut(|one, other| (one ^ other) <= places) {
        if alike.len() == 1 {
            add(alike);
        } else {
            alike.sort_unstable_by_key(|&number| &item(number)[..KEY]);
            alike.chunk_by(|&one, &other| item(one)[..KEY] == item(other)[..KEY]).for_each(&mut add);
        }
    }
    Ok(entries)
}
