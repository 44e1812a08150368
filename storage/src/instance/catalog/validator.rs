//! Validation of documents.
//!
//! Source: "Schema Validation" in MongoDB's manual, with `validationLevel` and `validationAction`.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use bson::Document;
use coffer_document::ErrorCode;
use coffer_document::{Collation, DocumentError, Filter, Rules, Variables, decode_document};
use coffer_proto::internal::v1::{CollectionOptions, ValidationAction, ValidationLevel};

/// A filter that written documents must match.
pub struct Validator {
    /// The filter under today's rules.
    current: Filter,
    /// The filter under each of the older [`Rules`], parsed from `source` when a command of an old log first needs it.
    /// Parsing computes a filter's constants, so the result depends on the rules.
    older: Box<[OnceLock<Filter>; Rules::ALL.len() - 1]>,
    source: Document,
    /// An already invalid document may stay so.
    moderate: bool,
    /// Invalid documents are stored anyway.
    warn: bool,
}

impl Validator {
    /// Rejects a validator that is invalid under the rules of the entry that sets it, even a disabled one, since it can
    /// be enabled later.
    ///
    /// # Errors
    /// Those of [`Filter::parse`].
    pub fn check_options(options: &CollectionOptions, rules: Rules) -> Result<(), DocumentError> {
        if options.validator.is_empty() {
            return Ok(());
        }
        read(&decode_document(&options.validator)?, rules, Collation::SIMPLE).map(drop)
    }

    /// Parses the options of a collection with this default collation; `None` if it has no validator.
    ///
    /// # Errors
    /// Those of [`Filter::parse`], if the filter is invalid by all rules: stored options must stay readable.
    pub fn parse(options: &CollectionOptions, collation: &Collation) -> Result<Option<Self>, DocumentError> {
        if options.validator.is_empty() {
            return Ok(None);
        }
        let source = decode_document(&options.validator)?;
        let current = read_by_nearest(&source, Rules::default(), collation)?;
        let is_off = options.validation_level() == ValidationLevel::Off || current.is_empty();
        Ok((!is_off).then(|| Self {
            current,
            older: Box::default(),
            source,
            moderate: options.validation_level() == ValidationLevel::Moderate,
            warn: options.validation_action() == ValidationAction::Warn,
        }))
    }

    /// Checks an inserted document, or one that replaces `before`. Returns whether it is valid; an invalid one is no
    /// error if the validator only warns.
    ///
    /// # Errors
    /// `DocumentValidationFailure`, and those of the filter's expressions.
    pub fn check(
        &self,
        before: Option<&Document>,
        after: &Document,
        variables: &Variables,
    ) -> Result<bool, DocumentError> {
        let filter = self.filter(variables);
        let variables = &*self.collated(variables);
        if filter.matches_with(after, variables)? {
            return Ok(true);
        }
        if let Some(before) = before.filter(|_| self.moderate)
            && !filter.matches_with(before, variables)?
        {
            return Ok(true);
        }
        if self.warn {
            return Ok(false);
        }
        Err(DocumentError::new(
            ErrorCode::DocumentValidationFailure,
            "Document failed validation: it does not match the validator of the collection",
        ))
    }

    /// The failed operators and rules of a refused document, as MongoDB's `errInfo.details`; `None` if that takes too
    /// many steps.
    pub fn explain(&self, document: &Document, variables: &Variables, steps: u64) -> Option<Document> {
        self.filter(variables).explain_mismatch_within(document, &self.collated(variables), steps)
    }

    /// A validator uses the collation of its collection, whatever that of the command is.
    fn collated<'v>(&self, variables: &'v Variables) -> Cow<'v, Variables> {
        match self.filter(variables).collation() {
            own if own == variables.collation() => Cow::Borrowed(variables),
            own => Cow::Owned(variables.clone().with_collation(own.clone())),
        }
    }

    /// The filter under the rules of an entry.
    fn filter(&self, variables: &Variables) -> &Filter {
        let rules = variables.rules();
        let Some(older) = self.older.get(rules as usize) else { return &self.current };
        older.get_or_init(|| {
            read_by_nearest(&self.source, rules, self.current.collation())
                .unwrap_or_else(|_| self.current.clone())
        })
    }
}

/// Parses a validator by the `wanted` rules. If these rules refuse the validator, the nearest rules that accept the validator apply, older ones first.
fn read_by_nearest(
    validator: &Document,
    wanted: Rules,
    collation: &Collation,
) -> Result<Filter, DocumentError> {
    let mut by_distance = Rules::ALL;
    by_distance.sort_by_key(|rules| (*rules as u8).abs_diff(wanted as u8));
    by_distance[1..].iter().fold(read(validator, wanted, collation), |parsed, rules| {
        parsed.or_else(|_| read(validator, *rules, collation))
    })
}

fn read(validator: &Document, rules: Rules, collation: &Collation) -> Result<Filter, DocumentError> {
    let variables = Variables::default().with_rules(rules).with_collation(collation.clone());
    Filter::parse_with(validator, Arc::new(variables))
}

#[cfg(test)]
mod tests {
    use bson::doc;

    use super::*;

    #[test]
    fn levels_and_actions_decide_what_is_checked_and_what_becomes_of_it() {
        use ValidationAction::{Error, Warn};
        use ValidationLevel::{Moderate, Off, Strict};
        let good = doc! {"n": 1};
        let bad = doc! {"n": "x"};
        // None: there is no validator; else the result of `check`, with errors as codes.
        let cases = [
            (Strict, Error, None, &good, Some(Ok(true))),
            (Strict, Error, None, &bad, Some(Err(121))),
            (Strict, Error, Some(&bad), &bad, Some(Err(121))),
            (Strict, Warn, None, &bad, Some(Ok(false))),
            (Moderate, Error, None, &bad, Some(Err(121))),
            (Moderate, Error, Some(&good), &bad, Some(Err(121))),
            (Moderate, Error, Some(&bad), &bad, Some(Ok(true))),
            (Moderate, Warn, Some(&good), &bad, Some(Ok(false))),
            (Off, Error, None, &bad, None),
        ];
        for (level, action, before, after, expected) in cases {
            let mut options = CollectionOptions {
                validator: doc! {"n": {"$gte": 0}}.to_vec().unwrap().into(),
                ..CollectionOptions::default()
            };
            options.set_validation_level(level);
            options.set_validation_action(action);
            let checked = Validator::parse(&options, Collation::SIMPLE).unwrap().map(|validator| {
                validator.check(before, after, &Variables::default()).map_err(|error| error.code)
            });
            assert_eq!(checked, expected, "{level:?}, {action:?}, {before:?}, {after}");
        }
        assert!(Validator::parse(&CollectionOptions::default(), Collation::SIMPLE).unwrap().is_none());
    }

    #[test]
    fn older_rules_are_parsed_on_demand_and_fall_back_to_the_nearest_that_accept_the_validator() {
        // Rules before version 10 don't know `$sigmoid`.
        let filter = doc! {"$expr": {"$gt": [{"$sigmoid": "$n"}, 0.5]}};
        let options =
            CollectionOptions { validator: filter.to_vec().unwrap().into(), ..CollectionOptions::default() };
        let validator = Validator::parse(&options, Collation::SIMPLE).unwrap().unwrap();
        let parsed_by = |rules| validator.filter(&Variables::default().with_rules(rules)).variables().rules();
        assert_eq!(parsed_by(Rules::default()), Rules::default());
        assert!(validator.older.iter().all(|filter| filter.get().is_none()));
        assert_eq!(parsed_by(Rules::Feature4), Rules::Feature10);
    }
}
