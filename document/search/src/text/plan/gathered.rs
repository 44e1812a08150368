//! The scorers of `embeddedDocument` and `knnBeta`, whose matches are all found while the search is planned.

use super::{Planner, not_indexed};
use crate::{
    Number, ORDINAL_BITS,
    codec::read_varints,
    error::{Result, SearchError, invalid_query},
    keys::{self, ROOT, Role},
    numbers::NumberSet,
    postings::{Cursor, END},
    text::{
        operator::Operator,
        score::Aggregate,
        scorer::{Boxed, Listed, Pace},
    },
    vector::Target,
};

impl<'s> Planner<'s> {
    /// The documents of the current scope that have a matching embedded document at `path`.
    pub(super) fn embedded(
        &mut self,
        path: &str,
        operator: &'s Operator,
        aggregate: Aggregate,
        boost: f32,
    ) -> Result<Boxed<'s>> {
        let outer = self.scope;
        // The operator at the top level can name a field at any depth.
        let mut fields = (1..=u8::MAX).zip(&self.definition.embedded);
        let Some((scope, _)) =
            fields.find(|(_, field)| field.path == path && (outer == ROOT || field.parent == outer))
        else {
            return Err(not_indexed(path, "embeddedDocuments").into());
        };
        self.scope = scope;
        let mut matches = self.all_matches(operator, boost)?;
        self.scope = outer;
        let mut all = Cursor::open(self.store, &keys::field(scope, "", Role::Present, ""))?;
        for (number, _) in &mut matches {
            let document = *number >> ORDINAL_BITS;
            if outer == ROOT {
                *number = document;
                continue;
            }
            let is_listed = all.as_mut().map(|all| all.advance(*number)).transpose()? == Some(*number);
            let all = all
                .as_ref()
                .filter(|_| is_listed)
                .ok_or(SearchError::Damaged("an embedded document has no parent"))?;
            let [parent] = read_varints(Some(all.payload()))?;
            *number = (document << ORDINAL_BITS) | parent;
        }
        let of_parent = |children: &[(Number, f32)]| {
            let scores = children.iter().map(|(_, score)| f64::from(*score));
            let score = match aggregate {
                Aggregate::Sum => scores.sum(),
                Aggregate::Maximum => scores.fold(0.0, f64::max),
                Aggregate::Minimum => scores.fold(f64::INFINITY, f64::min),
                Aggregate::Mean => scores.sum::<f64>() / children.len() as f64,
            };
            (children[0].0, score as f32)
        };
        let parents = matches.chunk_by(|first, second| first.0 == second.0).map(of_parent);
        Ok(Listed::with_scores(
            parents.collect(),
            "the aggregate of the scores of the matching embedded documents",
        ))
    }

    /// The `count` documents whose vectors are closest to the target, among those that pass `filter`.
    pub(super) fn neighbours(
        &mut self,
        target: &Target,
        count: usize,
        filter: Option<&'s Operator>,
        boost: f32,
    ) -> Result<Boxed<'s>> {
        if self.scope != ROOT {
            return Err(invalid_query("knnBeta can't be used within embeddedDocument").into());
        }
        let passing = match filter {
            Some(filter) => {
                NumberSet::of(self.all_matches(filter, 1.0)?.into_iter().map(|(number, _)| number).collect())
            }
            None => NumberSet::all(),
        };
        let hits = target.closest(self.store, self.definition, &passing, count)?;
        let mut matches =
            Vec::from_iter(hits.into_iter().map(|hit| (hit.number, boost * hit.score.max(0.0))));
        matches.sort_unstable_by_key(|(number, _)| *number);
        Ok(Listed::with_scores(matches, "the similarity of the vectors"))
    }

    /// With their scores, in the order of their numbers.
    fn all_matches(&mut self, operator: &'s Operator, boost: f32) -> Result<Vec<(Number, f32)>> {
        let mut scorer = self.scorer(operator, boost)?;
        let mut matches = Vec::new();
        let mut pace = Pace::default();
        let mut number = scorer.advance(1)?;
        while number != END {
            pace.step(self.store)?;
            matches.push((number, scorer.score()?));
            number = scorer.advance(number + 1)?;
        }
        Ok(matches)
    }
}
