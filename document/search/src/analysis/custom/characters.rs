//! The `charFilters` of a custom analyzer, which change a text before it is split.

use std::{
    borrow::Cow,
    ops::{
        ControlFlow::{self, Break, Continue},
        Range,
    },
};

use aho_corasick::{AhoCorasick, AhoCorasickKind, MatchKind};
use bson::Bson;
use icu_casemap::CaseMapper;
use icu_normalizer::ComposingNormalizer;

use super::{options_of, type_of};
use crate::{Format, analysis::lower_case, error::invalid_query, options::Parsed};

/// A filtered text may be this many bytes longer than twice the original.
const MAX_GROWTH: usize = 1 << 16;

/// The longest entity of HTML has fewer bytes.
const MAX_ENTITY_BYTES: usize = 40;

/// These elements can stand within a word. Other tags separate words.
const INLINE_TAGS: &str = "a abbr acronym b basefont bdo big cite code dfn em font i img input kbd label mark q s samp \
    select small span strike strong sub sup textarea tt u var";

/// The start and the end of a CDATA section.
const CDATA_START: &str = "<![CDATA[";
const CDATA_END: &str = "]]>";

pub enum CharacterFilter {
    /// Removes HTML.
    Html {
        /// The names of the tags that stay, in lower case.
        kept_tags: Vec<String>,
        /// Whether the content of a CDATA section is text. The second format takes the section for markup.
        keeps_cdata: bool,
    },
    /// Unicode's NFKC, with folded case.
    Normalize,
    /// Replaces each pattern with the text at its place in the list.
    Replace(AhoCorasick, Vec<String>),
}

/// A text after its character filters.
pub struct Filtered<'t> {
    pub text: Cow<'t, str>,
    /// The edits of each filter.
    edits: Vec<Vec<Edit>>,
}

/// Where a replacement is after a filter, and where the replaced bytes were before. Texts have less than 4 GiB.
struct Edit {
    after: Range<u32>,
    before: Range<u32>,
}

/// Gets the range of some bytes and their replacement. The ranges ascend.
type Replace<'r> = &'r mut dyn FnMut(Range<usize>, &str) -> ControlFlow<()>;

impl CharacterFilter {
    pub fn parse(format: Format, specification: &Bson) -> Parsed<Self> {
        let name = type_of("a character filter", specification)?;
        let options = |known| options_of(&format!("the character filter {name}"), specification, known);
        let replace = |pairs: Vec<(&str, &str)>| {
            // The default for few patterns is a DFA, which can take a thousand times their size.
            let mut builder = AhoCorasick::builder();
            let patterns = builder
                .kind(Some(AhoCorasickKind::ContiguousNFA))
                .match_kind(MatchKind::LeftmostLongest)
                .build(pairs.iter().map(|pair| pair.0));
            let replacements = pairs.iter().map(|pair| pair.1.to_owned()).collect();
            Ok(Self::Replace(
                patterns.map_err(|_| invalid_query("the mappings are too large"))?,
                replacements,
            ))
        };
        match name {
            "htmlStrip" => {
                let tags = options(&["ignoredTags"])?.strings("ignoredTags")?;
                let kept_tags = tags.iter().map(|tag| tag.to_ascii_lowercase()).collect();
                Ok(Self::Html { kept_tags, keeps_cdata: format >= Format::Third })
            }
            "icuNormalize" => options(&[]).map(|_| Self::Normalize),
            "persian" => options(&[]).and_then(|_| replace(vec![("\u{200c}", " ")])),
            "mapping" => {
                let options = options(&["mappings"])?;
                let pairs = options.required("mappings", options.document("mappings")?)?.iter();
                let pairs = pairs
                    .map(|(old, new)| Some(old.as_str()).filter(|old| !old.is_empty()).zip(new.as_str()));
                let wrong =
                    || options.wrong("mappings", "a document that maps texts, none of them empty, to texts");
                replace(pairs.collect::<Option<_>>().ok_or_else(wrong)?)
            }
            other => Err(invalid_query(format!(
                "Coffer does not support the character filter \"{other}\"; it supports: htmlStrip, icuNormalize, mapping, persian"
            ))),
        }
    }

    fn find_edits(&self, text: &str, replace: Replace<'_>) -> ControlFlow<()> {
        match self {
            Self::Html { kept_tags, keeps_cdata } => strip_html(text, kept_tags, *keeps_cdata, replace),
            Self::Normalize => {
                let mut start = 0;
                text.split_inclusive(' ').try_for_each(|word| {
                    let new = normalize_and_fold_case(word);
                    start += word.len();
                    // The space stays, so that the word's token ends where the word does.
                    let space = usize::from(word.ends_with(' ') && new.ends_with(' '));
                    match new == word {
                        true => Continue(()),
                        false => replace(start - word.len()..start - space, &new[..new.len() - space]),
                    }
                })
            }
            Self::Replace(patterns, new) => {
                patterns.find_iter(text).try_for_each(|found| replace(found.range(), &new[found.pattern()]))
            }
        }
    }
}

fn normalize_and_fold_case(word: &str) -> Cow<'_, str> {
    if word.is_ascii() {
        return lower_case(word);
    }
    let nfkc = ComposingNormalizer::new_nfkc();
    Cow::Owned(nfkc.normalize(&CaseMapper::new().fold_string(&nfkc.normalize(word))).into_owned())
}

impl<'t> Filtered<'t> {
    /// Breaks if the filters make the text far longer.
    pub fn of<'f>(
        original: &'t str,
        filters: impl IntoIterator<Item = &'f CharacterFilter>,
    ) -> ControlFlow<(), Self> {
        let mut filtered = Self { text: Cow::Borrowed(original), edits: Vec::new() };
        let max_bytes = 2 * original.len() + MAX_GROWTH;
        for filter in filters {
            let old = &filtered.text;
            let mut new = String::new();
            let mut edits = Vec::new();
            let mut copied = 0;
            filter.find_edits(old, &mut |range, replacement| {
                new.push_str(&old[copied..range.start]);
                if replacement.len() != range.len() {
                    let after = new.len() as u32..(new.len() + replacement.len()) as u32;
                    edits.push(Edit { after, before: range.start as u32..range.end as u32 });
                }
                new.push_str(replacement);
                copied = range.end;
                if new.len() > max_bytes { Break(()) } else { Continue(()) }
            })?;
            if copied > 0 {
                new.push_str(&old[copied..]);
                filtered.text = Cow::Owned(new);
                filtered.edits.push(edits);
            }
        }
        Continue(filtered)
    }

    /// Where the bytes from `start` to `end` were in the original text. A replacement counts as a whole.
    pub fn in_original(&self, start: usize, end: usize) -> [usize; 2] {
        let shifted = |at: u32, edit: &Edit| edit.before.end + (at - edit.after.end);
        let undo = |[start, end]: [u32; 2], edits: &Vec<Edit>| {
            let start = match edits[..edits.partition_point(|edit| edit.after.start <= start)].last() {
                Some(edit) if start < edit.after.end => edit.before.start,
                other => other.map_or(start, |edit| shifted(start, edit)),
            };
            let last = edits[..edits.partition_point(|edit| edit.after.start < end)].last();
            [start, last.map_or(end, |edit| shifted(end.max(edit.after.end), edit)).max(start)]
        };
        self.edits.iter().rev().fold([start as u32, end as u32], undo).map(|at| at as usize)
    }
}

/// Removes tags, comments, scripts and styles, and decodes entities.
fn strip_html(text: &str, kept_tags: &[String], keeps_cdata: bool, replace: Replace<'_>) -> ControlFlow<()> {
    let last_close = text.rfind('>').unwrap_or(0);
    let mut next = 0;
    while let Some(start) = text[next..].find(['<', '&']).map(|distance| next + distance) {
        let rest = &text[start..];
        next = start + 1;
        if rest.starts_with('&') {
            let Some(end) = rest.bytes().take(MAX_ENTITY_BYTES).position(|byte| byte == b';') else {
                continue;
            };
            if !rest[1..end].contains(['&', '<', ' ']) {
                next = start + end + 1;
                replace(
                    start..next,
                    &html_escape::decode_html_entities(&rest[..=end]).replace('\u{a0}', " "),
                )?;
            }
        } else if keeps_cdata && rest.starts_with(CDATA_START) {
            // The content has no tags and no entities. A section that is never closed reaches to the end.
            let content = start + CDATA_START.len();
            replace(start..content, "")?;
            let Some(length) = text[content..].find(CDATA_END) else { break };
            next = content + length + CDATA_END.len();
            replace(content + length..next, "")?;
        } else if let Some((name, length)) = (start < last_close).then(|| markup(rest)).flatten() {
            next = start + length;
            let is_inline =
                name.is_empty() || INLINE_TAGS.split_ascii_whitespace().any(|inline| inline == name);
            if !kept_tags.contains(&name) {
                replace(start..next, if is_inline { "" } else { "\n" })?;
            }
        }
    }
    Continue(())
}

/// The name in lower case and the length of the tag with which `rest` begins. The name of a comment is empty, and a script or a style
/// includes its content. Markup that is never closed reaches to the end, as in a browser.
fn markup(rest: &str) -> Option<(String, usize)> {
    let end_of = |from: usize, closer: &str| {
        let mut windows = rest.as_bytes()[from..].windows(closer.len());
        let found = windows.position(|window| window.eq_ignore_ascii_case(closer.as_bytes()));
        found.map_or(rest.len(), |distance| from + distance + closer.len())
    };
    let inner = &rest[1..];
    if inner.starts_with(['!', '?']) {
        return Some((String::new(), end_of(1, if inner.starts_with("!--") { "-->" } else { ">" })));
    }
    let name = inner.strip_prefix('/').unwrap_or(inner);
    let name = &name[..name.bytes().take_while(u8::is_ascii_alphanumeric).count()];
    let name = Some(name.to_ascii_lowercase()).filter(|name| name.starts_with(char::is_alphabetic))?;
    if ["script", "style"].contains(&name.as_str()) && !inner.starts_with('/') {
        let length = end_of(end_of(1, &format!("</{name}")), ">");
        return Some((name, length));
    }
    // A quoted value of an attribute can contain ">".
    let mut quote = None;
    let mut previous = b'<';
    let close = rest.bytes().position(|byte| {
        let follows_equals = std::mem::replace(&mut previous, byte) == b'=';
        match quote {
            Some(open) if open == byte => quote = None,
            None if follows_equals && matches!(byte, b'"' | b'\'') => quote = Some(byte),
            _ => {}
        }
        quote.is_none() && byte == b'>'
    });
    Some((name, close.map_or(rest.len(), |close| close + 1)))
}
