//! Finds the passages of a document in which a query has matched. The index has no offsets, so the document is analyzed again.
//!
//! A passage is a sentence. Passages are ranked as in Lucene's unified highlighter: by BM25, as if each were a document.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::{
        ControlFlow::{Break, Continue},
        Range, RangeBounds,
    },
};

use bson::{Bson, Document, doc};
use unicode_segmentation::UnicodeSegmentation;

use super::{
    operator::{Path, paths},
    pattern::Pattern,
    plan::not_indexed,
    strings::each_string,
};
use crate::{
    Definition, Store,
    analysis::{Analyzer, Slot},
    error::Result,
    grams::GramsField,
    keys::{self, ROOT, Role},
    options::{Options, Parsed},
    value::{is_too_long, shortened},
};

/// The usual length of a sentence in characters, and the constants of BM25.
const PIVOT: f64 = 87.0;
const K1: f64 = 1.2;
const B: f64 = 0.75;

/// The most passages of a field.
const MAX_PASSAGES: u32 = 1000;

/// The option `highlight`.
pub struct Highlight {
    paths: Vec<Path>,
    /// Of each field.
    max_characters: usize,
    max_passages: usize,
}

/// What a query looks for in one field.
pub enum Mark {
    /// One word, or words that stand together within so many moves.
    Words(Vec<Slot>, u32),
    Pattern(Pattern),
    Range(std::ops::Bound<String>, std::ops::Bound<String>),
}

/// What a query looks for. As in Atlas, a mark gives hits at every highlighted path, whichever path the query has searched.
#[derive(Default)]
pub struct Marks {
    of_words: Vec<Mark>,
    of_grams: Vec<Mark>,
    /// The [names](keys::field) of the fields that the query searches.
    fields: BTreeSet<Vec<u8>>,
}

pub struct Highlighter {
    marks: Marks,
    /// The wildcard paths of the option.
    patterns: Vec<Pattern>,
}

/// A token of a string.
struct Word {
    term: String,
    /// The term before it was [`shortened`], if it is that long.
    whole: Option<String>,
    position: i64,
    bytes: Range<usize>,
}

/// A sentence with its hits.
struct Passage<'d> {
    text: &'d str,
    /// Ascending, and within `text`.
    hits: Vec<Range<usize>>,
    /// The number of characters of the field before it.
    start: usize,
}

impl Highlight {
    pub fn parse(stage: &Options<'_>) -> Parsed<Option<Self>> {
        let Some(options) = stage.nested("highlight", &["path", "maxCharsToExamine", "maxNumPassages"])?
        else {
            return Ok(None);
        };
        Ok(Some(Self {
            paths: paths(&options)?,
            max_characters: options.integer("maxCharsToExamine", 1..=i32::MAX as u32)?.unwrap_or(500_000)
                as usize,
            max_passages: options.integer("maxNumPassages", 1..=MAX_PASSAGES)?.unwrap_or(5) as usize,
        }))
    }
}

impl Marks {
    /// Adds what the query looks for in the field with this name.
    pub fn add(&mut self, field: &[u8], mark: Mark) {
        self.fields.insert(field.to_vec());
        let marks = if keys::has_role(field, Role::Grams) { &mut self.of_grams } else { &mut self.of_words };
        // A query with many paths has the same words for each path.
        let is_same = |known: &Mark| match (known, &mark) {
            (Mark::Words(known, known_slop), Mark::Words(new, slop)) => (known, known_slop) == (new, slop),
            _ => false,
        };
        if !marks.iter().any(is_same) {
            marks.push(mark);
        }
    }
}

impl Highlighter {
    pub fn new(definition: &Definition, highlight: &Highlight, marks: Marks) -> Result<Self> {
        let mut patterns = Vec::new();
        for path in &highlight.paths {
            match path {
                Path::Pattern(pattern) => patterns.push(Pattern::wildcard(pattern)),
                Path::Named(path, _) => {
                    let has_text = definition
                        .mapping(ROOT, path)
                        .is_some_and(|own| !own.words.is_empty() || own.grams.is_some());
                    has_text.then_some(()).ok_or_else(|| not_indexed(path, "string to be highlighted"))?;
                }
            }
        }
        Ok(Self { marks, patterns })
    }

    /// The `searchHighlights` of an encoded document.
    pub fn passages(
        &self,
        store: &dyn Store,
        definition: &Definition,
        highlight: &Highlight,
        document: &[u8],
    ) -> Result<Vec<Document>> {
        let mut strings: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        each_string(document, &mut |path, text| {
            if self.variants(highlight, path).next().is_some() {
                strings.entry(path.to_owned()).or_default().push(text);
            }
        })?;
        let mut found = Vec::new();
        for (path, texts) in strings {
            let variants = Vec::from_iter(self.variants(highlight, &path));
            let mut passages = Vec::new();
            let mut examined = 0;
            for text in texts {
                let text = start_of(text, highlight.max_characters - examined);
                let hits = self.hits(store, definition, &path, &variants, text)?;
                passages.extend(sentences(text, hits, examined));
                examined += text.chars().count();
            }
            let best = best(passages, examined, highlight.max_passages).into_iter();
            found.extend(
                best.map(|(score, passage)| doc! { "score": score, "path": &path, "texts": passage.texts() }),
            );
        }
        Ok(found)
    }

    /// The names of the analyzers with which the option asks for `path`. The name of the main analyzer is empty.
    fn variants<'a>(&'a self, highlight: &'a Highlight, path: &'a str) -> impl Iterator<Item = &'a str> {
        let named = highlight.paths.iter().filter_map(move |own| match own {
            Path::Named(name, variant) if name == path => Some(variant.as_str()),
            _ => None,
        });
        named.chain(self.patterns.iter().filter(move |pattern| pattern.matches(path)).map(|_| ""))
    }

    /// The bytes of `text` that the query matches: ascending, and without overlaps. The text passes the analyzers that `variants`
    /// names, and those with which the query searches `path`.
    fn hits(
        &self,
        store: &dyn Store,
        definition: &Definition,
        path: &str,
        variants: &[&str],
        text: &str,
    ) -> Result<Vec<Range<usize>>> {
        let Some(mapping) = definition.mapping(ROOT, path) else { return Ok(Vec::new()) };
        let of_words =
            mapping.words.iter().map(|own| (Role::Words, own.variant.as_str(), &own.analyzer, None));
        let of_grams = mapping.grams.iter().map(|own| (Role::Grams, "", &own.analyzer, Some(own)));
        let mut hits = Vec::new();
        for (role, variant, analyzer, grams) in of_words.chain(of_grams) {
            let marks = if grams.is_some() { &self.marks.of_grams } else { &self.marks.of_words };
            let is_searched = || self.marks.fields.contains(&keys::field(ROOT, path, role, variant));
            if marks.is_empty() || !(variants.contains(&variant) || is_searched()) {
                continue;
            }
            let words = words(store, analyzer, grams, text)?;
            for mark in marks {
                store.check()?;
                hits.extend(mark.hits(store, &words, grams)?.into_iter().map(|word| word.bytes.clone()));
            }
        }
        hits.retain(|hit| !hit.is_empty() && text.get(hit.clone()).is_some());
        hits.sort_unstable_by_key(|hit| hit.start);
        hits.dedup_by(|next, hit| {
            let overlaps = next.start < hit.end;
            if overlaps {
                hit.end = hit.end.max(next.end);
            }
            overlaps
        });
        Ok(hits)
    }
}

/// The tokens of `text`, in the order of their positions.
fn words(
    store: &dyn Store,
    analyzer: &Analyzer,
    grams: Option<&GramsField>,
    text: &str,
) -> Result<Vec<Word>> {
    let mut words = Vec::new();
    let mut checked = Ok(());
    // An analysis that exceeds its limit of work leaves the tokens so far.
    let _analysis = analyzer.analyze(text, &mut |token| {
        let term = grams.map_or_else(|| shortened(token.term), |grams| grams.folded(token.term));
        words.push(Word {
            term: term.into_owned(),
            whole: is_too_long(token.term).then(|| token.term.to_owned()),
            position: token.position.into(),
            bytes: token.start..token.end,
        });
        checked = store.check();
        if checked.is_ok() { Continue(()) } else { Break(()) }
    });
    words.sort_by_key(|word| word.position);
    checked.map(|()| words)
}

impl Mark {
    /// The `words` that it matches. With `grams`, its terms are grams of those words.
    fn hits<'w>(
        &self,
        store: &dyn Store,
        words: &'w [Word],
        grams: Option<&GramsField>,
    ) -> Result<Vec<&'w Word>> {
        let (slots, slop) = match self {
            Self::Words(slots, slop) => (slots, i64::from(*slop)),
            Self::Pattern(pattern) => {
                let fits = |word: &&Word| pattern.matches(word.whole.as_ref().unwrap_or(&word.term));
                return Ok(words.iter().filter(fits).collect());
            }
            Self::Range(lower, upper) => {
                let range = (lower.clone(), upper.clone());
                return Ok(words.iter().filter(|word| range.contains(&word.term)).collect());
            }
        };
        let fits = |word: &Word, term: &String| {
            grams.map_or(word.term == *term, |grams| grams.has(&word.term, term))
        };
        // For each slot: its words, each with the position at which the phrase would begin.
        let of_slot = |slot: &Slot| {
            let fitting = words.iter().filter(|word| slot.terms.iter().any(|term| fits(word, term)));
            store.check().map(|()| {
                Vec::from_iter(fitting.map(|word| (word.position - i64::from(slot.position), word)))
            })
        };
        let candidates = slots.iter().map(of_slot).collect::<Result<Vec<_>>>()?;
        let has_start_within = |own: &Vec<(i64, &Word)>, first: i64| {
            own.get(own.partition_point(|(start, _)| *start < first))
                .is_some_and(|(start, _)| *start <= first + slop)
        };
        // The phrase occurs wherever each of its slots has a start within one stretch of `slop` positions.
        let mut stretches = BTreeSet::new();
        for own in &candidates {
            store.check()?;
            stretches.extend(own.iter().map(|(start, _)| *start));
        }
        for own in &candidates {
            store.check()?;
            stretches.retain(|first| has_start_within(own, *first));
        }
        let mut hits = BTreeMap::new();
        for own in &candidates {
            store.check()?;
            let found =
                own.iter().filter(|(start, _)| stretches.range(start - slop..=*start).next().is_some());
            hits.extend(found.map(|(_, word)| ((word.bytes.start, word.bytes.end), *word)));
        }
        Ok(hits.into_values().collect())
    }
}

/// The start of `text` that has at most so many `characters`, and cuts no word.
fn start_of(text: &str, characters: usize) -> &str {
    let Some((limit, _)) = text.char_indices().nth(characters) else { return text };
    let bounds = text.split_word_bound_indices().map(|(start, _)| start);
    &text[..bounds.take_while(|start| *start <= limit).last().unwrap_or(0)]
}

/// The sentences of `text` that have `hits`. A hit that spans several sentences joins them. The field has `start` characters before
/// `text`.
fn sentences(text: &str, hits: Vec<Range<usize>>, mut start: usize) -> Vec<Passage<'_>> {
    let mut passages = Vec::new();
    let mut hits = hits.into_iter().peekable();
    let mut own: Vec<Range<usize>> = Vec::new();
    let mut begin = 0;
    for (at, sentence) in text.split_sentence_bound_indices() {
        if own.is_empty() && hits.peek().is_none() {
            break;
        }
        let end = at + sentence.len();
        own.extend(
            std::iter::from_fn(|| hits.next_if(|hit| hit.start < end))
                .map(|hit| hit.start - begin..hit.end - begin),
        );
        if own.last().is_none_or(|last| begin + last.end <= end) {
            let text = &text[begin..end];
            passages.extend((!own.is_empty()).then(|| Passage {
                text,
                hits: std::mem::take(&mut own),
                start,
            }));
            start += text.chars().count();
            begin = end;
        }
    }
    passages
}

/// The `most` best of the passages of a field with so many `characters`, with their scores, in the order of the text.
fn best(passages: Vec<Passage<'_>>, characters: usize, most: usize) -> Vec<(f64, Passage<'_>)> {
    let mut in_field: BTreeMap<String, f64> = BTreeMap::new();
    for (word, count) in passages.iter().flat_map(Passage::counts) {
        *in_field.entry(word).or_default() += count;
    }
    let sentences = 1.0 + characters as f64 / PIVOT;
    let score = |passage: &Passage<'_>| {
        let saturation = K1 * (1.0 - B + B * passage.text.chars().count() as f64 / PIVOT);
        let of_word = |(word, count): (String, f64)| {
            count / (count + saturation)
                * (K1 + 1.0)
                * (1.0 + (sentences + 0.5) / (in_field[&word] + 0.5)).ln()
        };
        // An early passage gets a little more.
        passage.counts().into_iter().map(of_word).sum::<f64>()
            * (1.0 + 1.0 / (PIVOT + passage.start as f64).ln())
    };
    let mut scored = Vec::from_iter(passages.into_iter().map(|passage| (score(&passage), passage)));
    scored.sort_by(|first, second| second.0.total_cmp(&first.0));
    scored.truncate(most);
    scored.sort_by_key(|(_, passage)| passage.start);
    scored
}

impl Passage<'_> {
    /// How often it has each of its hits, whatever their case.
    fn counts(&self) -> BTreeMap<String, f64> {
        let mut counts = BTreeMap::new();
        for hit in &self.hits {
            *counts.entry(self.text[hit.clone()].to_lowercase()).or_default() += 1.0;
        }
        counts
    }

    /// Its hits and the texts between them.
    fn texts(&self) -> Vec<Bson> {
        let mut pieces = Vec::new();
        let mut end = 0;
        for hit in &self.hits {
            pieces.extend([(&self.text[end..hit.start], "text"), (&self.text[hit.clone()], "hit")]);
            end = hit.end;
        }
        pieces.push((&self.text[end..], "text"));
        let pieces = pieces.into_iter().filter(|(value, _)| !value.is_empty());
        pieces.map(|(value, kind)| doc! { "value": value, "type": kind }.into()).collect()
    }
}
