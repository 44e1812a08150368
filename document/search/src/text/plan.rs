//! Turns operators into scorers.

use std::{collections::BTreeMap, rc::Rc};

use bson::Bson;
use coffer_document::DocumentError;

use super::{
    bm25::Bm25,
    boolean::{All, Any},
    dictionary::{Fuzzy, add_fitting_terms, fits_pattern, similar_terms},
    operator::{Compound, Kind, Operator, Path, Score, Terms},
    phrase::{Phrase, Word},
    scorer::{Boxed, Constant, Listed, Term},
};
use crate::{
    Definition, Step, Store,
    analyzer::{Analyzer, lower_case},
    counters::FieldTotals,
    definition::WordsField,
    error::{Result, invalid_query},
    keys::{self, Role},
    postings::{Cursor, Union},
    value::{ValueType, compared, intersection, shortened, term_of, term_of_string},
};

/// The most terms and operators of a query. Each has a part in the work for every match.
const MAX_CLAUSES: usize = 4096;

/// Scorers of which any may match, and whose scores add up. Kept flat, so that [`Any`] can skip each by itself.
type Alternatives<'s> = Vec<Boxed<'s>>;

/// Turns operators into scorers.
pub struct Planner<'s> {
    store: &'s dyn Store,
    definition: &'s Definition,
    clauses: usize,
}

/// A field with words or their parts, as one operator scores it.
struct Field {
    name: Vec<u8>,
    bm25: Rc<Bm25>,
    boost: f32,
}

impl<'s> Planner<'s> {
    pub fn plan(store: &'s dyn Store, definition: &'s Definition, operator: &Operator) -> Result<Boxed<'s>> {
        Self { store, definition, clauses: 0 }.scorer(operator, 1.0)
    }

    fn scorer(&mut self, operator: &Operator, boost: f32) -> Result<Boxed<'s>> {
        Ok(Any::boxed(self.store, self.alternatives(operator, boost)?, 1))
    }

    fn count_clause(&mut self) -> Result<()> {
        self.clauses += 1;
        if self.clauses > MAX_CLAUSES {
            return Err(invalid_query(format!(
                "the search has more than {MAX_CLAUSES} terms and operators: use fewer words or paths, or lower maxExpansions"
            ))
            .into());
        }
        self.store.check()
    }

    fn alternatives(&mut self, operator: &Operator, boost: f32) -> Result<Alternatives<'s>> {
        self.count_clause()?;
        let (Score::Boost(factor) | Score::Constant(factor)) = operator.score;
        // Nested boosts multiply, and sums of their scores must stay finite.
        let boost = (boost * factor).min(1e27);
        let found = self.of_kind(&operator.kind, boost)?;
        Ok(match operator.score {
            Score::Boost(_) => found,
            Score::Constant(_) => {
                vec![Box::new(Constant { matches: Any::boxed(self.store, found, 1), score: boost })]
            }
        })
    }

    fn of_kind(&mut self, kind: &Kind, boost: f32) -> Result<Alternatives<'s>> {
        let mut found = Vec::new();
        match kind {
            Kind::Text { paths, queries, needs_all, fuzzy } => {
                for (path, words) in self.words_fields(paths)? {
                    let field = self.field(&path, Role::Words, &words.variant, boost)?;
                    for query in queries {
                        let terms = words.search_analyzer.terms(query);
                        found.extend(self.words(&field, &terms, *needs_all, *fuzzy)?);
                    }
                }
            }
            Kind::Phrase { paths, queries, slop } => {
                for (path, words) in self.words_fields(paths)? {
                    let field = self.field(&path, Role::Words, &words.variant, boost)?;
                    for query in queries {
                        found.extend(self.phrase(&field, &words.search_analyzer.terms(query), *slop)?);
                    }
                }
            }
            Kind::Autocomplete { path, queries, is_sequential, fuzzy } => {
                for query in queries {
                    found.extend(self.autocomplete(path, query, *is_sequential, *fuzzy, boost)?);
                }
            }
            Kind::Wildcard { paths, patterns, allows_analyzed } => {
                found.push(Listed::boxed(self.wildcard(paths, patterns, *allows_analyzed)?.finish(), boost));
            }
            Kind::In { paths, values } => {
                let terms = |planner: &Self, path: &str| {
                    values.iter().map(|value| planner.terms(path, "eq", value)).collect()
                };
                found.push(self.values(paths, &terms, boost)?);
            }
            Kind::Range { paths, bounds } => {
                let terms = |planner: &Self, path: &str| {
                    let each =
                        bounds.iter().map(|(comparison, value)| planner.terms(path, comparison, value));
                    Ok(Vec::from_iter(each.collect::<Result<Vec<_>>>()?.into_iter().reduce(intersection)))
                };
                found.push(self.values(paths, &terms, boost)?);
            }
            Kind::Exists { path } => found.push(self.present(path, boost)?),
            Kind::Compound(compound) => return self.compound(compound, boost),
        }
        Ok(found)
    }

    fn compound(&mut self, compound: &Compound, boost: f32) -> Result<Alternatives<'s>> {
        let store = self.store;
        let Compound { must, filter, should, must_not, min_should } = compound;
        let mut required =
            must.iter().map(|clause| self.scorer(clause, boost)).collect::<Result<Vec<_>>>()?;
        for clause in filter {
            required.push(Box::new(Constant { matches: self.scorer(clause, 1.0)?, score: 0.0 }));
        }
        let mut optional = Vec::new();
        for clause in should {
            optional.extend(if *min_should > 1 {
                vec![self.scorer(clause, boost)?]
            } else {
                self.alternatives(clause, boost)?
            });
        }
        if required.is_empty() && must_not.is_empty() && *min_should <= 1 {
            return Ok(optional);
        }
        let mut optional = (!should.is_empty()).then(|| Any::boxed(store, optional, *min_should));
        if required.is_empty() || *min_should > 0 {
            required.push(optional.take().map_or_else(|| self.present("", 0.0), Ok)?);
        }
        let excluded = must_not.iter().map(|clause| self.scorer(clause, 1.0)).collect::<Result<Vec<_>>>()?;
        let excluded = (!excluded.is_empty()).then(|| Any::boxed(store, excluded, 1));
        Ok(vec![All::boxed(store, required, optional, excluded)])
    }

    /// The indexed ones among `paths`. As in Atlas, others match nothing.
    fn words_fields(&self, paths: &[Path]) -> Result<Vec<(String, &'s WordsField)>> {
        let mut fields = Vec::new();
        let mut add = |path: &str, variant: &str| {
            let all = self.definition.mapping(path).into_iter().flat_map(|mapping| &mapping.words);
            fields.extend(all.filter(|words| words.variant == variant).map(|words| (path.to_owned(), words)));
        };
        for path in paths {
            match path {
                Path::Named(path, variant) if !variant.is_empty() && !self.has_variant(path, variant) => {
                    return Err(invalid_query(format!(
                        "the index has no multi '{variant}' at the path '{path}'"
                    ))
                    .into());
                }
                Path::Named(path, variant) => add(path, variant),
                Path::Pattern(pattern) => {
                    self.store.scan(&[keys::FIELDS][..]..&[keys::FIELDS + 1][..], false, &mut |key, _| {
                        keys::path_of_words(&key[1..])
                            .filter(|path| fits_pattern(pattern, path))
                            .inspect(|path| add(path, ""));
                        Ok(Step::Next)
                    })?
                }
            }
        }
        Ok(fields)
    }

    fn has_variant(&self, path: &str, variant: &str) -> bool {
        self.definition
            .mapping(path)
            .is_some_and(|mapping| mapping.words.iter().any(|words| words.variant == variant))
    }

    fn field(&mut self, path: &str, role: Role, variant: &str, boost: f32) -> Result<Field> {
        self.count_clause()?;
        let name = keys::field(path, role, variant);
        Ok(Field { bm25: Rc::new(Bm25::new(FieldTotals::read(self.store, &name)?)), name, boost })
    }

    fn cursor(&mut self, field: &Field, term: &[u8]) -> Result<Option<Cursor<'s>>> {
        self.count_clause()?;
        Cursor::open(self.store, &keys::list(&field.name, term))
    }

    fn words(
        &mut self,
        field: &Field,
        terms: &[(String, u32)],
        needs_all: bool,
        fuzzy: Option<Fuzzy>,
    ) -> Result<Alternatives<'s>> {
        // A word that the query repeats counts each time.
        let mut counts: BTreeMap<&str, f32> = BTreeMap::new();
        terms.iter().for_each(|(term, _)| *counts.entry(term).or_default() += 1.0);
        let each = counts
            .into_iter()
            .map(|(term, count)| self.word(field, &shortened(term), field.boost * count, fuzzy));
        let each = each.collect::<Result<Vec<_>>>()?.into_iter();
        Ok(match needs_all {
            true => vec![All::boxed(
                self.store,
                each.map(|forms| Any::boxed(self.store, forms, 1)).collect(),
                None,
                None,
            )],
            false => each.flatten().collect(),
        })
    }

    /// A word, or the terms that resemble it.
    fn word(
        &mut self,
        field: &Field,
        word: &str,
        boost: f32,
        fuzzy: Option<Fuzzy>,
    ) -> Result<Alternatives<'s>> {
        let scorer = |cursor: Cursor<'s>, boost: f32, documents| -> Boxed<'s> {
            Box::new(Term { cursor, bm25: field.bm25.clone(), weight: boost * field.bm25.idf(documents) })
        };
        let Some(fuzzy) = fuzzy else {
            let cursor = self.cursor(field, word.as_bytes())?;
            return Ok(Vec::from_iter(
                cursor
                    .map(|cursor| (cursor.length, cursor))
                    .map(|(length, cursor)| scorer(cursor, boost, length)),
            ));
        };
        self.count_clause()?;
        let similar = similar_terms(self.store, &field.name, word, fuzzy)?;
        // All count as common as the commonest, or a rare misspelling would beat the word itself.
        let documents = similar.iter().map(|term| term.documents).max().unwrap_or(0);
        let mut found = Vec::new();
        for term in similar {
            found.extend(
                self.cursor(field, &term.term)?
                    .map(|cursor| scorer(cursor, boost * term.similarity.max(0.0), documents)),
            );
        }
        Ok(found)
    }

    fn phrase(&mut self, field: &Field, terms: &[(String, u32)], slop: u32) -> Result<Alternatives<'s>> {
        if terms.len() < 2 {
            return self.words(field, terms, false, None);
        }
        let mut words = Vec::new();
        for (place, (term, position)) in terms.iter().enumerate() {
            let Some(cursor) = self.cursor(field, shortened(term).as_bytes())? else { return Ok(Vec::new()) };
            words.push(Word::new(
                cursor,
                *position,
                terms[..place].iter().rposition(|(earlier, _)| earlier == term),
            ));
        }
        Ok(vec![Box::new(Phrase::new(self.store, words, slop, field.bm25.clone(), field.boost))])
    }

    fn autocomplete(
        &mut self,
        path: &str,
        query: &str,
        is_sequential: bool,
        fuzzy: Option<Fuzzy>,
        boost: f32,
    ) -> Result<Alternatives<'s>> {
        let Some(grams) = self.definition.mapping(path).and_then(|mapping| mapping.grams.as_ref()) else {
            return Err(not_indexed(path, "autocomplete").into());
        };
        let field = self.field(path, Role::Grams, "", boost)?;
        let mut terms = Vec::from_iter(
            grams.analyzer.terms(query).into_iter().map(|(word, position)| (grams.gram_of(&word), position)),
        );
        let mut found = Vec::new();
        if terms.len() > 1 {
            if is_sequential && fuzzy.is_some() {
                return Err(invalid_query("Coffer does not support \"fuzzy\" with several words in sequential order: use the tokenOrder any").into());
            }
            // In any order, words that stand together still score higher.
            found = self.phrase(&field, &terms, 0)?;
        }
        if terms.len() == 1 || !is_sequential {
            terms.retain(|(gram, _)| gram.chars().count() >= grams.min_length);
            found.extend(self.words(&field, &terms, false, fuzzy)?);
        }
        Ok(found)
    }

    fn wildcard(&mut self, paths: &[Path], patterns: &[String], allows_analyzed: bool) -> Result<Union<'s>> {
        let mut union = Union::new(self.store);
        for (path, words) in self.words_fields(paths)? {
            if !allows_analyzed && !matches!(words.analyzer, Analyzer::Keyword) {
                return Err(invalid_query(format!(
                    "Field {path} is analyzed. Use a keyword analyzed field or set allowAnalyzedField to true."
                ))
                .into());
            }
            for pattern in patterns {
                self.count_clause()?;
                let field = keys::field(&path, Role::Words, &words.variant);
                add_fitting_terms(
                    self.store,
                    &field,
                    &[],
                    &words.search_analyzer.normalize(pattern),
                    &mut union,
                )?;
            }
        }
        // A field of the type token has whole strings too.
        for (path, mapping) in self.definition.root.descendants() {
            let is_meant = |wanted: &Path| match wanted {
                Path::Named(name, _) => *name == path,
                Path::Pattern(pattern) => fits_pattern(pattern, &path),
            };
            if !mapping.words.is_empty() || !paths.iter().any(is_meant) {
                continue;
            }
            for pattern in patterns {
                self.count_clause()?;
                let pattern = if mapping.lowers_strings { lower_case(pattern) } else { pattern.into() };
                add_fitting_terms(
                    self.store,
                    &keys::field(&path, Role::Values, ""),
                    &term_of_string(""),
                    &pattern,
                    &mut union,
                )?;
            }
        }
        Ok(union)
    }

    /// The terms at `path` that compare with a value as `comparison` says.
    fn terms(&self, path: &str, comparison: &str, value: &Bson) -> Result<Terms> {
        let mapping = self.definition.mapping(path);
        let term = match (value, mapping.filter(|mapping| mapping.values.contains(&ValueType::String))) {
            (Bson::String(_), None) => return Err(not_indexed(path, "token").into()),
            (Bson::String(text), Some(mapping)) if mapping.lowers_strings => {
                Some(term_of_string(&lower_case(text)))
            }
            _ => term_of(value),
        };
        Ok(term.map_or_else(Terms::default, |term| compared(comparison, term)))
    }

    /// The documents that have one of the `terms` at one of the `paths`.
    fn values(
        &mut self,
        paths: &[String],
        terms: &dyn Fn(&Self, &str) -> Result<Vec<Terms>>,
        score: f32,
    ) -> Result<Boxed<'s>> {
        let mut union = Union::new(self.store);
        for path in paths {
            self.count_clause()?;
            for range in terms(self, path)? {
                union.add_range(&keys::field(path, Role::Values, ""), &range, &mut { usize::MAX })?;
            }
        }
        Ok(Listed::boxed(union.finish(), score))
    }

    /// The documents that have `path`; all for the empty one.
    fn present(&self, path: &str, score: f32) -> Result<Boxed<'s>> {
        let mut union = Union::new(self.store);
        union.add_range(&keys::field(path, Role::Present, ""), &(Vec::new()..vec![0]), &mut 1)?;
        Ok(Listed::boxed(union.finish(), score))
    }
}

fn not_indexed(path: &str, type_name: &str) -> DocumentError {
    invalid_query(format!(
        "Path '{path}' needs to be indexed as {type_name}: add that type with updateSearchIndex"
    ))
}
