//! Delimiters, case and diacritics, by the Unicode properties that MongoDB's manual names for text indexes.

use std::borrow::Cow;

use icu_casemap::CaseMapper;
use icu_normalizer::{ComposingNormalizer, DecomposingNormalizer};
use icu_properties::{
    CodePointSetData,
    props::{
        BinaryProperty, Dash, Diacritic, Hyphen, PatternSyntax, QuotationMark, TerminalPunctuation,
        WhiteSpace,
    },
};

fn is<P: BinaryProperty>(character: char) -> bool {
    CodePointSetData::new::<P>().contains(character)
}

/// Whether it ends a word.
pub(super) fn is_delimiter(character: char) -> bool {
    if character.is_ascii() {
        return (character.is_ascii_punctuation() && character != '_')
            || matches!(character, '\0' | '\t'..='\r' | ' ');
    }
    let properties = [
        is::<PatternSyntax>,
        is::<WhiteSpace>,
        is::<TerminalPunctuation>,
        is::<Dash>,
        is::<Hyphen>,
        is::<QuotationMark>,
    ];
    properties.iter().any(|has| has(character))
}

/// Simple case folding, which keeps `ß`.
pub(super) fn fold_case(text: &str, is_turkish: bool) -> Cow<'_, str> {
    if text.bytes().all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase()) {
        return Cow::Borrowed(text);
    }
    let fold = |character: char| match character {
        _ if is_turkish => CaseMapper::new().simple_fold_turkic(character),
        _ if character.is_ascii() => character.to_ascii_lowercase(),
        _ => CaseMapper::new().simple_fold(character),
    };
    text.chars().map(fold).collect()
}

pub(super) fn without_diacritics(text: Cow<'_, str>) -> Cow<'_, str> {
    if text.bytes().all(|byte| byte.is_ascii() && !matches!(byte, b'^' | b'`')) {
        return text;
    }
    let mut plain = String::with_capacity(text.len());
    for character in text.chars().filter(|character| !is::<Diacritic>(*character)) {
        let parts = || DecomposingNormalizer::new_nfd().normalize_iter([character].into_iter());
        if !character.is_ascii() && parts().any(is::<Diacritic>) {
            plain.extend(
                ComposingNormalizer::new_nfc().normalize_iter(parts().filter(|part| !is::<Diacritic>(*part))),
            );
        } else {
            plain.push(character);
        }
    }
    Cow::Owned(plain)
}
