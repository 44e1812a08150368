//! The supported locales, by MongoDB's names.
//!
//! ICU silently uses its root order for a locale or a variant without data. Only the listed ones are accepted, so that
//! no order is silently wrong.

/// ICU's root order.
pub(super) const ROOT: &str = "und";

/// The root order with accents compared from the end of a string. ICU4X has no option for that, only this locale.
pub(super) const ROOT_BACKWARDS: &str = "fr-CA";

/// Languages for which the root order is correct.
const UNTAILORED: &[&str] = &[
    "ca", "de", "de_AT", "en", "en_US", "fr", "fr_CA", "ga", "id", "it", "lb", "ms", "nl", "pt", "sw", "zu",
];

/// Languages with their own data, and the same name in ICU4X.
const TAILORED: &[&str] = &[
    "af", "am", "ar", "as", "az", "be", "bg", "bn", "bs", "chr", "cs", "cy", "da", "dsb", "ee", "el", "eo",
    "es", "et", "fa", "fi", "fil", "fo", "gl", "gu", "ha", "he", "hi", "hr", "hsb", "hu", "hy", "ig", "is",
    "ja", "ka", "kk", "km", "kn", "ko", "kok", "ky", "lo", "lt", "lv", "mk", "ml", "mn", "mr", "mt", "my",
    "ne", "om", "or", "pa", "pl", "ps", "ro", "ru", "si", "sk", "sl", "sq", "sr", "sv", "ta", "te", "th",
    "to", "tr", "ug", "uk", "ur", "uz", "vi", "yo", "zh",
];

/// Locales with another name in ICU4X.
const RENAMED: &[(&str, &str)] = &[
    ("ar@collation=compat", "ar-u-co-compat"),
    ("bn@collation=traditional", "bn-u-co-trad"),
    ("bs_Cyrl", "bs-Cyrl"),
    ("de@collation=eor", "und-u-co-eor"),
    ("de@collation=phonebook", "de-u-co-phonebk"),
    ("en_US_POSIX", "en-US-posix"),
    ("es@collation=traditional", "es-u-co-trad"),
    ("fi@collation=traditional", "fi-u-co-trad"),
    ("ja@collation=unihan", "ja-u-co-unihan"),
    ("kn@collation=traditional", "kn-u-co-trad"),
    ("ko@collation=unihan", "ko-u-co-unihan"),
    ("nb", "no"),
    ("nn", "no"),
    ("si@collation=dictionary", "si-u-co-dict"),
    ("sr_Latn", "sr-Latn"),
    ("sv@collation=traditional", "sv-u-co-trad"),
    ("vi@collation=traditional", "vi-u-co-trad"),
    ("zh@collation=pinyin", "zh-u-co-pinyin"),
    ("zh@collation=stroke", "zh-u-co-stroke"),
    ("zh@collation=unihan", "zh-u-co-unihan"),
    ("zh@collation=zhuyin", "zh-u-co-zhuyin"),
    ("zh_Hant", "zh-Hant"),
    ("zh_Hant@collation=stroke", "zh-Hant"),
];

/// All locales: MongoDB's name, and the BCP 47 tag of the data.
pub(super) fn all() -> impl Iterator<Item = (&'static str, &'static str)> {
    let untailored = UNTAILORED.iter().map(|name| (*name, ROOT));
    untailored.chain(TAILORED.iter().map(|name| (*name, *name))).chain(RENAMED.iter().copied())
}
