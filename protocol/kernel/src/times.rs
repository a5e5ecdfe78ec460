//! Days, times and durations of Arrow: as a record has them, and as programs write them into a table of text (D3).

use crate::canonical::write_integer;

const SECOND: i64 = 1_000_000_000;
const DAY_SECONDS: i64 = 86_400;
const DAYS: std::ops::RangeInclusive<i64> = -719_162..=2_932_896; // of the years 1 to 9999, counted from 1970

/// So many steps of so many nanoseconds, of which a second is a multiple.
#[derive(Clone, Copy)]
pub struct Steps {
    pub count: i64,
    pub nanoseconds: u32,
}

#[derive(Clone, Copy)]
pub enum Time {
    Day(i64),
    OfDay(Steps),
    Local(Steps),
    Instant(Steps),
    Duration(Steps),
}

impl Time {
    /// Writes the one member of the object that it is in a record.
    pub fn write_member(self, out: &mut Vec<u8>) {
        let (name, steps): (&[u8], _) = match self {
            Self::Day(days) => {
                out.extend_from_slice(b"\"$day\":");
                return write_integer(out, days.into());
            }
            Self::OfDay(steps) => (b"\"$time\":\"", steps),
            Self::Local(steps) => (b"\"$local\":\"", steps),
            Self::Instant(steps) => (b"\"$instant\":\"", steps),
            Self::Duration(steps) => (b"\"$duration\":\"", steps),
        };
        out.extend_from_slice(name);
        write_integer(out, steps.count.into());
        if steps.count != 0 {
            out.resize(out.len() + steps.nanoseconds.ilog10() as usize, b'0');
        }
        out.push(b'"');
    }

    /// Whether it lies outside of the calendar, and so means an object and no text.
    pub fn is_far(self) -> bool {
        match self {
            Self::Day(days) => !DAYS.contains(&days),
            Self::Local(steps) | Self::Instant(steps) => !DAYS.contains(&steps.part().0),
            Self::OfDay(_) | Self::Duration(_) => false,
        }
    }

    /// Writes its normal form. None: it lies outside of the calendar or the day, or has too many digits to keep them.
    pub fn write_normal(self, out: &mut Vec<u8>) -> Option<()> {
        if let Self::Duration(steps) = self {
            steps.count.checked_mul(steps.nanoseconds.into())?;
            out.push(b'{');
            self.write_member(out);
            out.push(b'}');
            return Some(());
        }
        out.push(b'"');
        match self {
            Self::Day(days) => write_day(out, days)?,
            Self::OfDay(steps) => (steps.part().0 == 0).then(|| write_clock(out, steps))?,
            Self::Local(steps) | Self::Instant(steps) | Self::Duration(steps) => {
                write_day(out, steps.part().0)?;
                out.push(b' ');
                write_clock(out, steps);
            }
        }
        out.extend_from_slice(if matches!(self, Self::Instant(_)) { b"+00:00\"" } else { b"\"" });
        Some(())
    }
}

impl Steps {
    /// Returns the whole days, and the nanoseconds that are left.
    fn part(self) -> (i64, i64) {
        let in_day = DAY_SECONDS * (SECOND / i64::from(self.nanoseconds));
        (self.count.div_euclid(in_day), self.count.rem_euclid(in_day) * i64::from(self.nanoseconds))
    }
}

fn write_day(out: &mut Vec<u8>, days: i64) -> Option<()> {
    // Years that begin in March have their leap day last. These are the days since the first of year 0.
    let days = DAYS.contains(&days).then(|| days + 719_468)?;
    let before = |year: i64| 365 * year + year / 4 - year / 100 + year / 400;
    let latest = days * 400 / before(400) + 1;
    let year = (0..=latest).rev().find(|&year| before(year) <= days)?;
    // From March on, every five months have 153 days.
    let in_year = days - before(year);
    let month = (5 * in_year + 2) / 153;
    write_digits(out, year + month / 10, 4);
    out.push(b'-');
    write_digits(out, (month + 2) % 12 + 1, 2);
    out.push(b'-');
    write_digits(out, in_year - (153 * month + 2) / 5 + 1, 2);
    Some(())
}

fn write_clock(out: &mut Vec<u8>, steps: Steps) {
    let nanoseconds = steps.part().1;
    let seconds = nanoseconds / SECOND;
    for (number, behind) in [(seconds / 3600, b':'), (seconds / 60 % 60, b':'), (seconds % 60, b'.')] {
        write_digits(out, number, 2);
        out.push(behind);
    }
    write_digits(out, nanoseconds % SECOND, 9);
    while out.last() == Some(&b'0') {
        out.pop();
    }
    if out.last() == Some(&b'.') {
        out.pop();
    }
}

#[inline(always)]
fn write_digits(out: &mut Vec<u8>, number: i64, count: u32) {
    out.extend((0..count).rev().map(|place| b'0' + (number / 10i64.pow(place) % 10) as u8));
}
