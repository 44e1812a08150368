//! The scorers of the operators that take all terms of a pattern or a range. Their matches have equal scores.

use std::{borrow::Cow, ops::Bound};

use super::Planner;
use crate::{
    Step,
    analysis::{Analyzer, lower_case},
    definition::Mapping,
    error::{Result, invalid_query},
    keys::{self, Role},
    postings::{Head, Union},
    text::{
        highlight::Mark,
        operator::Path,
        pattern::{Pattern, Syntax},
        scorer::{Boxed, Listed},
        strings::Origin,
    },
    value::{ValueType, is_too_long, term_of_string, without_hash},
};

impl<'s> Planner<'s> {
    /// `wildcard` and `regex`.
    pub(super) fn patterns(
        &mut self,
        paths: &[Path],
        patterns: &[String],
        syntax: Syntax,
        allows_analyzed: bool,
        score: f32,
    ) -> Result<Boxed<'s>> {
        let mut union = Union::new(self.store);
        // Of a path with both types, the whole strings are meant unless the operator allows words.
        let is_token = |mapping: &Mapping| {
            let has_words =
                mapping.words.first().is_some_and(|own| allows_analyzed || own.analyzer.keeps_whole_texts());
            mapping.values.contains(&ValueType::String) && !has_words
        };
        for (path, words) in self.words_fields(paths)? {
            if words.variant.is_empty() && self.mapping(&path).is_some_and(is_token) {
                continue;
            }
            if !allows_analyzed && !words.analyzer.keeps_whole_texts() {
                return Err(invalid_query(format!(
                    "Field {path} is analyzed. Use a keyword analyzed field or set allowAnalyzedField to true."
                ))
                .into());
            }
            let field = keys::field(self.scope, &path, Role::Words, &words.variant);
            let origin =
                Origin { scope: self.scope, path: &path, analyzer: &words.analyzer, lowers_strings: false };
            for pattern in patterns {
                let pattern = Pattern::parse(syntax, pattern, &|text| words.search_analyzer.normalize(text))?;
                self.add_matching(&field, &origin, &pattern, &mut union)?;
                self.mark(&field, || Mark::Pattern(pattern));
            }
        }
        // A field of the type token has whole strings too.
        let (top, start) = self.definition.top_of(self.scope);
        for (path, mapping) in top.descendants(start) {
            let is_meant = |wanted: &Path| match wanted {
                Path::Named(name, variant) => *name == path && variant.is_empty(),
                Path::Pattern(pattern) => Pattern::wildcard(pattern).matches(&path),
            };
            if !is_token(mapping) || !paths.iter().any(is_meant) {
                continue;
            }
            let strings = keys::list(&keys::field(self.scope, &path, Role::Values, ""), &term_of_string(""));
            let origin = Origin {
                scope: self.scope,
                path: &path,
                analyzer: &Analyzer::Keyword,
                lowers_strings: mapping.lowers_strings,
            };
            for pattern in patterns {
                let pattern = Pattern::parse(syntax, pattern, &|text| match mapping.lowers_strings {
                    true => lower_case(text),
                    false => Cow::Borrowed(text),
                })?;
                self.add_matching(&strings, &origin, &pattern, &mut union)?;
            }
        }
        Ok(Listed::boxed(union.finish(), score))
    }

    /// Adds the lists whose names are `lead` and a term that matches `pattern`.
    fn add_matching(
        &mut self,
        lead: &[u8],
        origin: &Origin<'_>,
        pattern: &Pattern,
        union: &mut Union<'_>,
    ) -> Result<()> {
        self.count_clause()?;
        let all = keys::key(keys::HEADS, lead);
        let start = [&all[..], pattern.prefix.as_bytes()].concat();
        self.store.scan(&start..&keys::after_prefix(&start), false, &mut |key, head| {
            let term = String::from_utf8_lossy(&key[all.len()..]);
            let is_match = match is_too_long(&term) {
                true => self.matches_long_term(origin, pattern, &term, &key[1..], head)?,
                false => pattern.matches(&term),
            };
            if is_match {
                union.add_head(key, head)?;
            }
            Ok(Step::Next)
        })
    }

    /// Whether `pattern` matches a term of which the index has `stored` only the start and a hash. All documents in the term's `list`
    /// have the same whole term, so one of those documents is read.
    fn matches_long_term(
        &self,
        origin: &Origin<'_>,
        pattern: &Pattern,
        stored: &str,
        list: &[u8],
        head: &[u8],
    ) -> Result<bool> {
        let start = without_hash(stored);
        if pattern.matches_all_after(start) {
            return Ok(true);
        }
        let mut last = None;
        Head::decode(head)?.each_posting(self.store, list, &mut |number, _| last = Some(number))?;
        let whole = last.map(|number| origin.whole_term(self.store, number, stored)).transpose()?.flatten();
        Ok(pattern.matches(whole.as_deref().unwrap_or(start)))
    }

    /// The documents that have a word between two bounds.
    pub(super) fn word_range(
        &mut self,
        path: &str,
        bounds: &[Bound<String>; 2],
        score: f32,
    ) -> Result<Boxed<'s>> {
        let Some(words) = self.mapping(path).and_then(|mapping| mapping.words.first()) else {
            return Err(super::not_indexed(path, "string").into());
        };
        let [lower, upper] = bounds
            .each_ref()
            .map(|bound| bound.as_ref().map(|word| words.search_analyzer.normalize(word).into_owned()));
        let after = |word: &String| [word.as_bytes(), &[0]].concat();
        let start = match &lower {
            Bound::Included(word) => word.as_bytes().to_vec(),
            Bound::Excluded(word) => after(word),
            Bound::Unbounded => Vec::new(),
        };
        let end = match &upper {
            Bound::Included(word) => after(word),
            Bound::Excluded(word) => word.as_bytes().to_vec(),
            // UTF-8 doesn't use this byte.
            Bound::Unbounded => vec![u8::MAX],
        };
        let field = keys::field(self.scope, path, Role::Words, "");
        let mut union = Union::new(self.store);
        union.add_range(&field, &(start..end), &mut { usize::MAX })?;
        self.mark(&field, || Mark::Range(lower, upper));
        Ok(Listed::boxed(union.finish(), score))
    }
}
