//! The scorers of `text`, `phrase` and `autocomplete`.

use std::{collections::BTreeMap, rc::Rc};

use bson::doc;

use super::{Alternatives, Planner, not_indexed};
use crate::{
    Step,
    analysis::Slot,
    counters::FieldTotals,
    definition::{SynonymSource, WordsField},
    error::{Result, invalid_query},
    grams::GramsField,
    keys::{self, Role},
    postings::{Cursor, Merge},
    text::{
        bm25::Bm25,
        boolean::{All, Any},
        dictionary::{Fuzzy, Similar, similar_terms},
        highlight::Mark,
        operator::Path,
        pattern::Pattern,
        phrase::{Phrase, Word},
        scorer::{Boxed, Term},
        synonyms::stretches,
        wordings::{Stretch, has_joined_forms, spans, with_joined_forms},
    },
    value::shortened,
};

/// A field with words or their grams, as one operator scores it.
pub struct Field<'s> {
    path: String,
    pub name: Vec<u8>,
    grams: Option<&'s GramsField>,
    pub bm25: Rc<Bm25>,
    boost: f32,
}

impl<'s> Planner<'s> {
    /// The indexed ones among `paths`. As in Atlas, others match nothing.
    pub(super) fn words_fields(&self, paths: &[Path]) -> Result<Vec<(String, &'s WordsField)>> {
        let find = |path: &str, variant: &str| {
            let words = self.mapping(path)?.words.iter().find(|words| words.variant == variant)?;
            Some((path.to_owned(), words))
        };
        let mut fields = Vec::new();
        for path in paths {
            match path {
                Path::Named(path, variant) => match find(path, variant) {
                    None if !variant.is_empty() => {
                        return Err(invalid_query(format!(
                            "the index has no multi '{variant}' at the path '{path}'"
                        ))
                        .into());
                    }
                    found => fields.extend(found),
                },
                Path::Pattern(pattern) => {
                    let pattern = Pattern::wildcard(pattern);
                    self.store.scan(&[keys::FIELDS][..]..&[keys::FIELDS + 1][..], false, &mut |key, _| {
                        let path =
                            keys::path_of_words(self.scope, &key[1..]).filter(|path| pattern.matches(path));
                        fields.extend(path.and_then(|path| find(path, "")));
                        Ok(Step::Next)
                    })?
                }
            }
        }
        Ok(fields)
    }

    /// The words of a path with the analyzer `variant`, or else its `grams`.
    pub(super) fn field(
        &mut self,
        path: &str,
        variant: &str,
        grams: Option<&'s GramsField>,
        boost: f32,
    ) -> Result<Field<'s>> {
        self.count_clause()?;
        let name =
            keys::field(self.scope, path, if grams.is_some() { Role::Grams } else { Role::Words }, variant);
        let bm25 = Rc::new(Bm25::new(FieldTotals::read(self.store, &name)?));
        Ok(Field { path: path.to_owned(), name, grams, bm25, boost })
    }

    /// Each of the `queries` in each field of the `paths`. With `synonyms`, their analyzer splits the queries.
    pub(super) fn analyzed(
        &mut self,
        paths: &[Path],
        queries: &[String],
        synonyms: Option<&str>,
        boost: f32,
    ) -> Result<Vec<(Rc<Field<'s>>, Vec<Slot>)>> {
        let of_synonyms =
            synonyms.map(|name| self.synonym_source(name)).transpose()?.map(|source| &source.analyzer);
        let mut all = Vec::new();
        for (path, words) in self.words_fields(paths)? {
            let field = Rc::new(self.field(&path, &words.variant, None, boost)?);
            for query in queries {
                let slots = of_synonyms.unwrap_or(&words.search_analyzer).terms(query)?;
                self.note_analysis(&path, &slots);
                self.store.check()?;
                all.push((field.clone(), slots));
            }
        }
        Ok(all)
    }

    fn note_analysis(&mut self, path: &str, query: &[Slot]) {
        if let Some(notes) = &mut self.notes {
            let terms = Vec::from_iter(query.iter().flat_map(|slot| &slot.terms));
            notes.analysis.push(doc! { "path": path, "terms": terms });
        }
    }

    /// What explanations call these `terms` of a field. Empty unless the plan has notes.
    fn label<'t>(&self, field: &Field<'_>, terms: impl Iterator<Item = &'t str>) -> String {
        self.notes
            .as_ref()
            .map(|_| format!("{}:{}", field.path, Vec::from_iter(terms).join(" ")))
            .unwrap_or_default()
    }

    /// The documents that have any of the `terms`, as if those were one word.
    fn cursor<'t>(
        &mut self,
        field: &Field<'_>,
        terms: impl IntoIterator<Item = &'t str>,
    ) -> Result<Option<Cursor<'s>>> {
        let mut merge = Merge::new(self.store);
        for term in terms {
            self.count_clause()?;
            let is_start = field.grams.is_some_and(|grams| grams.is_start_of_terms(term));
            merge.add(&keys::list(&field.name, shortened(term).as_bytes()), is_start)?;
        }
        merge.finish()
    }

    /// The documents that have any word of a query, or all of them.
    pub(super) fn words(
        &mut self,
        field: &Field<'_>,
        query: &[Slot],
        needs_all: bool,
        fuzzy: Option<Fuzzy>,
    ) -> Result<Alternatives<'s>> {
        // A word that the query repeats counts each time.
        let mut counts: BTreeMap<&[String], f32> = BTreeMap::new();
        query.iter().for_each(|slot| *counts.entry(&slot.terms).or_default() += 1.0);
        let mut each = Vec::new();
        for (terms, count) in counts {
            let mut forms = Vec::new();
            for term in terms {
                forms.extend(self.word(field, term, field.boost * count, fuzzy)?);
            }
            each.push(forms);
        }
        Ok(self.any_or_all(each, needs_all))
    }

    /// As [`Self::words`], but a word with a joined form needs that form or all of its parts, as in Lucene. So "PS5" doesn't find
    /// every "5".
    pub(super) fn words_or_joined_forms(
        &mut self,
        field: &Field<'_>,
        query: &[Slot],
        needs_all: bool,
        fuzzy: Option<Fuzzy>,
    ) -> Result<Alternatives<'s>> {
        if !has_joined_forms(query) {
            return self.words(field, query, needs_all, fuzzy);
        }
        let mut each = Vec::new();
        for span in spans(query) {
            let mut forms = Vec::new();
            for term in &span.joined {
                forms.extend(self.word(field, term, field.boost, fuzzy)?);
            }
            let parts = span.parts();
            if !parts.is_empty() {
                forms.extend(self.words_or_joined_forms(field, &parts, parts.len() > 1, fuzzy)?);
            }
            each.push(forms);
        }
        Ok(self.any_or_all(each, needs_all))
    }

    /// Combines the alternatives for each word of a query.
    fn any_or_all(&self, each: Vec<Alternatives<'s>>, needs_all: bool) -> Alternatives<'s> {
        if !needs_all {
            return each.into_iter().flatten().collect();
        }
        let required = each.into_iter().map(|forms| Any::boxed(self.store, forms, 1));
        vec![All::boxed(self.store, required.collect(), None, None)]
    }

    /// The terms that stand in for `word`: itself, or those that resemble it.
    fn forms(&mut self, field: &Field<'_>, word: &str, fuzzy: Option<Fuzzy>) -> Result<Vec<Similar>> {
        let Some(fuzzy) = fuzzy else { return Ok(vec![Similar { term: word.to_owned(), similarity: 1.0 }]) };
        self.count_clause()?;
        let counts_starts = field.grams.is_some_and(GramsField::omits_grams);
        similar_terms(self.store, &field.name, &shortened(word), fuzzy, counts_starts)
    }

    /// A word, or the terms that resemble it.
    pub(super) fn word(
        &mut self,
        field: &Field<'_>,
        word: &str,
        boost: f32,
        fuzzy: Option<Fuzzy>,
    ) -> Result<Alternatives<'s>> {
        let mut found = Vec::new();
        for form in self.forms(field, word, fuzzy)? {
            found.extend(self.cursor(field, [form.term.as_str()])?.map(|cursor| (cursor, form)));
        }
        // Another highlighted field can have the word although this field lacks it.
        let others = found.iter().map(|(_, form)| form.term.as_str()).filter(|term| *term != word);
        let terms = || others.chain([word]).map(|term| shortened(term).into_owned()).collect();
        self.mark(&field.name, || Mark::Words(vec![Slot::new(0, terms())], 0));
        // All count as common as the commonest, or a rare misspelling would beat the word itself.
        let documents = found.iter().map(|(cursor, _)| cursor.length).max().unwrap_or(0);
        let scorer = |(cursor, form): (Cursor<'s>, Similar)| -> Boxed<'s> {
            let weight = boost * form.similarity.max(0.0) * field.bm25.idf(documents);
            let label = self.label(field, [form.term.as_str()].into_iter());
            Box::new(Term { cursor, bm25: field.bm25.clone(), weight, documents, label })
        };
        Ok(found.into_iter().map(scorer).collect())
    }

    pub(super) fn phrase(
        &mut self,
        field: &Field<'_>,
        query: &[Slot],
        slop: u32,
    ) -> Result<Alternatives<'s>> {
        if query.len() < 2 {
            return self.words(field, query, false, None);
        }
        self.mark(&field.name, || Mark::Words(query.to_vec(), slop));
        let mut words = Vec::new();
        for (place, slot) in query.iter().enumerate() {
            let Some(cursor) = self.cursor(field, slot.terms.iter().map(String::as_str))? else {
                return Ok(Vec::new());
            };
            let twin = query[..place].iter().rposition(|earlier| earlier.terms == slot.terms);
            words.push(Word::new(cursor, slot.position, twin));
        }
        let label = self.label(field, query.iter().map(|slot| slot.terms[0].as_str()));
        Ok(vec![Box::new(Phrase::new(self.store, words, slop, field.bm25.clone(), field.boost, label))])
    }

    fn synonym_source(&self, name: &str) -> Result<&'s SynonymSource> {
        let source = self.definition.synonyms.iter().find(|source| source.name == name);
        source.ok_or_else(|| {
            invalid_query(format!("the index has no synonyms '{name}': add them with updateSearchIndex"))
                .into()
        })
    }

    /// The stretches of a query with these `synonyms`. `None` if each word stands only for itself.
    pub(super) fn stretches(&self, query: &[Slot], synonyms: Option<&str>) -> Result<Option<Vec<Stretch>>> {
        match synonyms {
            Some(name) => stretches(self.store, self.synonym_source(name)?, query).map(Some),
            None => Ok(with_joined_forms(query)),
        }
    }

    /// As [`Self::words`], with the `synonyms` of this name. A wording of several words matches as a phrase.
    pub(super) fn words_or_synonyms(
        &mut self,
        field: &Field<'_>,
        query: &[Slot],
        synonyms: &str,
        needs_all: bool,
    ) -> Result<Alternatives<'s>> {
        let mut each = Vec::new();
        for stretch in stretches(self.store, self.synonym_source(synonyms)?, query)? {
            let mut forms = Vec::new();
            for wording in &stretch.wordings {
                forms.extend(self.phrase(field, wording, 0)?);
            }
            each.push(forms);
        }
        Ok(self.any_or_all(each, needs_all))
    }

    /// A phrase in each combination of the wordings of its stretches.
    pub(super) fn phrase_in_any_wording(
        &mut self,
        field: &Field<'_>,
        stretches: Vec<Stretch>,
        slop: u32,
    ) -> Result<Alternatives<'s>> {
        // Each wording so far, with the positions that it adds to the next gap.
        let mut phrases: Vec<(Vec<Slot>, i64)> = vec![(Vec::new(), 0)];
        let mut end_in_query = 0;
        for stretch in stretches {
            let gap =
                stretch.position - std::mem::replace(&mut end_in_query, stretch.position + stretch.width);
            let plain = stretch.wordings.iter().map(|wording| (wording, [0, 0]));
            let wordings = plain.chain(stretch.shifted.iter().map(|one| (&one.wording, one.gaps)));
            let mut longer = Vec::new();
            for ((start, carried), (wording, [before, after])) in
                phrases.iter().flat_map(|start| wordings.clone().map(move |next| (start, next)))
            {
                self.count_clause()?;
                // The gap is negative if the query lacks the stop words of the synonyms' input.
                let position = match (start.last(), u32::try_from(i64::from(gap) + carried + before)) {
                    (None, _) => gap,
                    (Some(last), Ok(gap)) => last.position + 1 + gap,
                    (Some(_), Err(_)) => continue,
                };
                let moved =
                    wording.iter().map(|slot| Slot { position: position + slot.position, ..slot.clone() });
                longer.push((Vec::from_iter(start.iter().cloned().chain(moved)), after));
            }
            phrases = longer;
        }
        // A shift at either end of the phrase changes nothing, and must not count twice in the score.
        let mut phrases = Vec::from_iter(phrases.into_iter().map(|(phrase, _)| phrase));
        phrases.sort();
        phrases.dedup();
        let each = phrases.iter().map(|phrase| self.phrase(field, phrase, slop));
        Ok(each.collect::<Result<Vec<_>>>()?.into_iter().flatten().collect())
    }

    pub(super) fn autocomplete(
        &mut self,
        path: &str,
        query: &str,
        is_sequential: bool,
        fuzzy: Option<Fuzzy>,
        boost: f32,
    ) -> Result<Alternatives<'s>> {
        let Some((mapping, grams)) =
            self.mapping(path).and_then(|mapping| Some((mapping, mapping.grams.as_ref()?)))
        else {
            return Err(not_indexed(path, "autocomplete").into());
        };
        let field = self.field(path, "", Some(grams), boost)?;
        let mut slots = grams.analyzer.terms(query)?;
        slots.iter_mut().flat_map(|slot| &mut slot.terms).for_each(|term| *term = grams.gram_of(term));
        self.note_analysis(path, &slots);
        let mut found = Vec::new();
        if slots.len() > 1 {
            // In any order, words that stand together still score higher.
            found = self.phrase(&field, &slots, 0)?;
        }
        if slots.len() > 1 && is_sequential {
            found.extend(
                fuzzy
                    .map(|fuzzy| self.fuzzy_phrase(&field, &slots, fuzzy))
                    .transpose()?
                    .into_iter()
                    .flatten(),
            );
        } else {
            slots
                .iter_mut()
                .for_each(|slot| slot.terms.retain(|gram| gram.chars().count() >= grams.min_length));
            found.extend(self.words(&field, &slots, false, fuzzy)?);
        }
        // As in Atlas, whole words score higher if the path is also indexed as string.
        let Some(words) = mapping.words.first().filter(|_| !found.is_empty()) else { return Ok(found) };
        let whole = self.field(path, "", None, boost)?;
        let whole = self.words(&whole, &words.search_analyzer.terms(query)?, false, None)?;
        if whole.is_empty() {
            return Ok(found);
        }
        let [required, optional] = [found, whole].map(|parts| Any::boxed(self.store, parts, 1));
        Ok(vec![All::boxed(self.store, vec![required], Some(optional), None)])
    }

    /// A phrase in which each word may be one that resembles it.
    fn fuzzy_phrase(&mut self, field: &Field<'_>, query: &[Slot], fuzzy: Fuzzy) -> Result<Alternatives<'s>> {
        let mut expanded = Vec::new();
        for slot in query {
            let mut terms = Vec::new();
            for term in &slot.terms {
                terms.extend(self.forms(field, term, Some(fuzzy))?.into_iter().map(|form| form.term));
            }
            expanded.push(Slot::new(slot.position, terms));
        }
        self.phrase(field, &expanded, 0)
    }
}
