//! Abbreviations of time zones.

/// Lower-case names and their offsets in minutes from UTC. An abbreviation used by several regions has its most common
/// meaning.
const ABBREVIATIONS: &[(&str, i64)] = &[
    ("acdt", 630),
    ("acst", 570),
    ("adt", -180),
    ("aedt", 660),
    ("aest", 600),
    ("akdt", -480),
    ("akst", -540),
    ("ast", -240),
    ("awst", 480),
    ("bst", 60),
    ("cat", 120),
    ("cdt", -300),
    ("cest", 120),
    ("cet", 60),
    ("cst", -360),
    ("eat", 180),
    ("edt", -240),
    ("eest", 180),
    ("eet", 120),
    ("est", -300),
    ("gmt", 0),
    ("hkt", 480),
    ("hst", -600),
    ("ist", 330),
    ("jst", 540),
    ("kst", 540),
    ("mdt", -360),
    ("msk", 180),
    ("mst", -420),
    ("nzdt", 780),
    ("nzst", 720),
    ("pdt", -420),
    ("pst", -480),
    ("sast", 120),
    ("utc", 0),
    ("wat", 60),
    ("west", 60),
    ("wet", 0),
];

/// Offset in seconds from UTC of a lower-case abbreviation, or of a single letter for a military zone.
pub(super) fn offset(name: &str) -> Option<i64> {
    if let [letter] = name.as_bytes() {
        let hours = match letter {
            b'a'..=b'i' => i64::from(letter - b'a') + 1,
            b'k'..=b'm' => i64::from(letter - b'k') + 10,
            b'n'..=b'y' => -i64::from(letter - b'n') - 1,
            b'z' => 0,
            _ => return None,
        };
        return Some(hours * 3600);
    }
    ABBREVIATIONS.iter().find(|(known, _)| *known == name).map(|(_, minutes)| minutes * 60)
}
