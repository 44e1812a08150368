//! Turns operators into scorers.
//!
//! | file | operators |
//! | --- | --- |
//! | `words` | `text`, `phrase` and `autocomplete` |
//! | `terms` | `wildcard`, `regex`, and the ranges of `queryString` |
//! | `query_string` | the groups and the words of `queryString` |
//! | `similar` | `moreLikeThis` |
//! | `values` | `equals`, `in`, `range`, `exists`, `near`, and the geospatial operators |
//! | `gathered` | `embeddedDocument` and `knnBeta`, whose matches are all found in advance |

mod gathered;
mod query_string;
mod similar;
mod terms;
mod values;
mod words;

use bson::Document;
use coffer_document::DocumentError;

use super::{
    boolean::{All, Any},
    function::Function,
    highlight::{Mark, Marks},
    operator::{Compound, Kind, Operator},
    score::Score,
    scorer::{Boxed, Constant},
};
use crate::{
    Definition, Store,
    column::Column,
    definition::Mapping,
    error::{Result, invalid_query},
    keys::{ROOT, Role, Scope},
    value::ValueType,
};

/// The most terms and operators of a query. Each has a part in the work for every match.
const MAX_CLAUSES: usize = 4096;

/// Scorers of which any may match, and whose scores add up. Kept flat, so that [`Any`] can skip each by itself.
type Alternatives<'s> = Vec<Boxed<'s>>;

/// Turns operators into scorers.
pub struct Planner<'s> {
    store: &'s dyn Store,
    definition: &'s Definition,
    /// The documents that the current operator searches.
    scope: Scope,
    clauses: usize,
    notes: Option<Notes>,
    /// Whether the current operator is within a `mustNot`, so that its words are no hits.
    is_excluded: bool,
}

/// What a plan looks for, for highlights and explanations.
#[derive(Default)]
pub struct Notes {
    pub marks: Marks,
    /// For each analyzed text of the query: its path, and its terms.
    pub analysis: Vec<Document>,
}

impl<'s> Planner<'s> {
    pub fn plan(
        store: &'s dyn Store,
        definition: &'s Definition,
        operator: &'s Operator,
    ) -> Result<Boxed<'s>> {
        Self { store, definition, scope: ROOT, clauses: 0, notes: None, is_excluded: false }
            .scorer(operator, 1.0)
    }

    /// The same with notes, and with scorers that can explain their scores.
    pub fn plan_with_notes(
        store: &'s dyn Store,
        definition: &'s Definition,
        operator: &'s Operator,
    ) -> Result<(Boxed<'s>, Notes)> {
        let notes = Some(Notes::default());
        let mut planner = Self { store, definition, scope: ROOT, clauses: 0, notes, is_excluded: false };
        Ok((planner.scorer(operator, 1.0)?, planner.notes.unwrap_or_default()))
    }

    fn scorer(&mut self, operator: &'s Operator, boost: f32) -> Result<Boxed<'s>> {
        Ok(Any::boxed(self.store, self.alternatives(operator, boost)?, 1))
    }

    fn count_clause(&mut self) -> Result<()> {
        self.clauses += 1;
        if self.clauses > MAX_CLAUSES {
            return Err(invalid_query(format!(
                "the search has more than {MAX_CLAUSES} terms and operators: use fewer words, synonyms or paths, or lower maxExpansions"
            ))
            .into());
        }
        self.store.check()
    }

    fn mapping(&self, path: &str) -> Option<&'s Mapping> {
        self.definition.mapping(self.scope, path)
    }

    fn column(&mut self, path: &str, role: Role) -> Result<Column<'s>> {
        self.count_clause()?;
        Column::open(self.store, self.definition, self.scope, path, role)
    }

    /// Notes what the query looks for in the field with this name. Embedded documents have no highlights.
    fn mark(&mut self, field: &[u8], mark: impl FnOnce() -> Mark) {
        if let Some(notes) = self.notes.as_mut().filter(|_| !self.is_excluded && self.scope == ROOT) {
            notes.marks.add(field, mark());
        }
    }

    fn alternatives(&mut self, operator: &'s Operator, boost: f32) -> Result<Alternatives<'s>> {
        self.count_clause()?;
        // Nested boosts multiply, and sums of their scores must stay finite.
        let times = |factor: f32| (boost * factor).min(1e27);
        let kind = &operator.kind;
        Ok(match &operator.score {
            Score::Boost(factor) => self.of_kind(kind, times(*factor))?,
            Score::Constant(score) => {
                vec![Box::new(Constant {
                    matches: Any::boxed(self.store, self.of_kind(kind, 1.0)?, 1),
                    score: times(*score),
                })]
            }
            Score::Function(expression) => {
                let matches = Any::boxed(self.store, self.of_kind(kind, 1.0)?, 1);
                let expression = expression.open(&mut |path| {
                    self.require(path, &[ValueType::Integer, ValueType::Fraction], "number")?;
                    self.column(path, Role::Present)
                })?;
                vec![Box::new(Function { matches, expression, boost, number: 0 })]
            }
        })
    }

    /// Refuses a path that is indexed with none of the `types`.
    fn require(&self, path: &str, types: &[ValueType], type_name: &str) -> Result<()> {
        let is_indexed =
            self.mapping(path).is_some_and(|mapping| types.iter().any(|one| mapping.values.contains(one)));
        if is_indexed { Ok(()) } else { Err(not_indexed(path, type_name).into()) }
    }

    fn of_kind(&mut self, kind: &'s Kind, boost: f32) -> Result<Alternatives<'s>> {
        let mut found = Vec::new();
        match kind {
            Kind::Text { paths, queries, needs_all, fuzzy, synonyms } => {
                for (field, query) in self.analyzed(paths, queries, synonyms.as_deref(), boost)? {
                    found.extend(match synonyms {
                        Some(name) => self.words_or_synonyms(&field, &query, name, *needs_all)?,
                        None => self.words_or_joined_forms(&field, &query, *needs_all, *fuzzy)?,
                    });
                }
            }
            Kind::Phrase { paths, queries, slop, synonyms } => {
                for (field, query) in self.analyzed(paths, queries, synonyms.as_deref(), boost)? {
                    found.extend(match self.stretches(&query, synonyms.as_deref())? {
                        Some(stretches) => self.phrase_in_any_wording(&field, stretches, *slop)?,
                        None => self.phrase(&field, &query, *slop)?,
                    });
                }
            }
            Kind::Autocomplete { path, queries, is_sequential, fuzzy } => {
                for query in queries {
                    found.extend(self.autocomplete(path, query, *is_sequential, *fuzzy, boost)?);
                }
            }
            Kind::Pattern { paths, patterns, syntax, allows_analyzed } => {
                found.push(self.patterns(paths, patterns, *syntax, *allows_analyzed, boost)?);
            }
            Kind::WordRange { path, bounds } => found.push(self.word_range(path, bounds, boost)?),
            Kind::MoreLikeThis(like) => return self.more_like_this(like, boost),
            Kind::In { paths, values } => found.push(self.any_of(paths, values, boost)?),
            Kind::Range { paths, bounds } => found.push(self.between(paths, bounds, boost)?),
            Kind::Near { paths, origin, pivot } => {
                return paths.iter().map(|path| self.near(path, *origin, *pivot, boost)).collect();
            }
            Kind::Exists { path } => found.push(self.present(path, boost)?),
            Kind::Geo { paths, region } => {
                return paths.iter().map(|path| self.within(path, region, boost)).collect();
            }
            Kind::Embedded { path, operator, aggregate } => {
                found.push(self.embedded(path, operator, *aggregate, boost)?)
            }
            Kind::Neighbours { target, count, filter } => {
                found.push(self.neighbours(target, *count, filter.as_deref(), boost)?);
            }
            Kind::Everything => found.push(self.present("", boost)?),
            Kind::Compound(compound) => return self.compound(compound, &|_, _| Ok(true), boost),
            Kind::Group(clauses) => return self.group(clauses, boost),
            Kind::Written { path, text, words } => return self.written(path, text, words, boost),
        }
        Ok(found)
    }

    /// A compound of the clauses that `counts` accepts.
    fn compound(
        &mut self,
        compound: &'s Compound,
        counts: &dyn Fn(&Self, &Operator) -> Result<bool>,
        boost: f32,
    ) -> Result<Alternatives<'s>> {
        let store = self.store;
        let Compound { must, filter, should, must_not, min_should } = compound;
        let counted = |clauses: &'s [Operator]| -> Result<Vec<&'s Operator>> {
            let each = clauses.iter().map(|clause| Ok(counts(self, clause)?.then_some(clause)));
            each.filter_map(Result::transpose).collect()
        };
        let (must, should, must_not) = (counted(must)?, counted(should)?, counted(must_not)?);
        let mut required =
            must.iter().map(|clause| self.scorer(clause, boost)).collect::<Result<Vec<_>>>()?;
        for clause in filter {
            required.push(Box::new(Constant { matches: self.scorer(clause, 1.0)?, score: 0.0 }));
        }
        let mut optional = Vec::new();
        for clause in &should {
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
        let was_excluded = std::mem::replace(&mut self.is_excluded, true);
        let excluded = must_not.iter().map(|clause| self.scorer(clause, 1.0)).collect::<Result<Vec<_>>>()?;
        self.is_excluded = was_excluded;
        let excluded = (!excluded.is_empty()).then(|| Any::boxed(store, excluded, 1));
        Ok(vec![All::boxed(store, required, optional, excluded)])
    }
}

pub fn not_indexed(path: &str, type_name: &str) -> DocumentError {
    invalid_query(format!(
        "Path '{path}' needs to be indexed as {type_name}: add that type with updateSearchIndex"
    ))
}
