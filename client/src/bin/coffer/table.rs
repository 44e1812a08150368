//! Text tables and number formats.

use bytesize::ByteSize;
use coffer_keyring::Timestamp;
use comfy_table::presets::UTF8_FULL_CONDENSED;
use comfy_table::{CellAlignment, Table};

/// A table with this header. `numbers` lists the right-aligned columns.
pub fn table(header: &[&str], numbers: &[usize]) -> Table {
    let mut table = Table::new();
    table.load_style(UTF8_FULL_CONDENSED);
    table.set_header(header.to_vec());
    for column in numbers {
        if let Some(column) = table.column_mut(*column) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    table
}

/// A number with thousands separators: 7,910.
pub fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::with_capacity(digits.len() * 4 / 3);
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// A number of documents: 1 document, 7,910 documents.
pub fn documents(count: u64) -> String {
    counted(count, "document")
}

/// A count with a regular noun.
pub fn counted(count: u64, thing: &str) -> String {
    format!("{} {thing}{}", grouped(count), if count == 1 { "" } else { "s" })
}

/// Bytes in a readable unit: 1.5 MiB.
pub fn bytes(number: u64) -> String {
    ByteSize(number).display().iec().to_string()
}

/// A time span in its two largest units: 2h 5m.
pub fn span(seconds: u64) -> String {
    let days = seconds / 86_400;
    let hours = seconds / 3600 % 24;
    let minutes = seconds / 60 % 60;
    match (days, hours, minutes) {
        (0, 0, 0) => format!("{seconds}s"),
        (0, 0, _) => format!("{minutes}m {}s", seconds % 60),
        (0, _, _) => format!("{hours}h {minutes}m"),
        _ => format!("{days}d {hours}h"),
    }
}

/// The age of an RFC 3339 time; `None` if it is invalid.
pub fn age(moment: &str) -> Option<String> {
    let then = Timestamp::try_from(moment.to_owned()).ok()?;
    Some(span(Timestamp::now().unix().saturating_sub(then.unix()).try_into().unwrap_or_default()))
}

/// Joins ids: 1, 2 and 3.
pub fn ids(ids: &[u64]) -> String {
    listed(&ids.iter().map(u64::to_string).collect::<Vec<_>>())
}

/// Joins names: a, b and c.
pub fn listed(names: &[String]) -> String {
    match names {
        [] => String::new(),
        [one] => one.clone(),
        [first @ .., last] => format!("{} and {last}", first.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_listed_as_people_do() {
        let names = ["a", "b", "c"].map(str::to_owned);
        assert_eq!([0, 1, 2, 3].map(|count| listed(&names[..count])), ["", "a", "a and b", "a, b and c"]);
    }

    #[test]
    fn numbers_are_readable() {
        assert_eq!([0, 999, 1000, 7910, 1_234_567].map(grouped), ["0", "999", "1,000", "7,910", "1,234,567"]);
        assert_eq!(
            [0, 1023, 1536, 1024 * 1024 - 1, 5 << 30, u64::MAX].map(bytes),
            ["0 B", "1023 B", "1.5 KiB", "1.0 MiB", "5.0 GiB", "16.0 EiB"]
        );
        assert_eq!([0, 1, 7910].map(documents), ["0 documents", "1 document", "7,910 documents"]);
        assert_eq!([5, 65, 7500, 200_000].map(span), ["5s", "1m 5s", "2h 5m", "2d 7h"]);
    }
}
