//! The syntax of `$rankFusion` and `$scoreFusion`.

use std::sync::Arc;

use bson::{Bson, Document, doc};

use super::{details, input::Input, normalization::Normalization};
use crate::{
    DocumentError, Expression, Metadata, SearchStage, Variables,
    compare::type_name,
    number::Number,
    path::UsedFields,
    pipeline::{
        specification::Specification,
        stages::{PipelineKind, Scope},
    },
};

/// A first stage that runs several pipelines over the collection, and returns each of their documents once, best first.
#[derive(Clone)]
pub(in crate::pipeline) struct Fusion {
    /// `$rankFusion` or `$scoreFusion`.
    pub(super) name: &'static str,
    argument: Arc<Bson>,
    /// In the order of their names, which is that of sums and details.
    pub(super) inputs: Vec<Input>,
    pub(super) combination: Combination,
    has_details: bool,
}

/// How the score of a document results from its places in the inputs.
#[derive(Clone)]
pub(super) enum Combination {
    /// The sum of `weight / (60 + rank)`.
    Ranks,
    /// The average of the normalized and weighted scores.
    Average(Normalization),
    /// An expression of the normalized scores, which are variables with the names of the inputs.
    Formula(Normalization, Arc<Formula>),
}

/// `combination.expression`.
pub(super) struct Formula {
    pub(super) expression: Expression,
    written: Bson,
    /// As `scoreDetails` shows it.
    pub(super) shown: String,
}

impl Fusion {
    /// Parses the stage `name`, which stands in a pipeline of the kind `place`.
    pub(in crate::pipeline) fn parse(
        name: &str,
        argument: &Bson,
        place: PipelineKind,
        scope: &Scope<'_>,
    ) -> Result<Self, DocumentError> {
        let by_rank = name == "$rankFusion";
        let (name, of_input, of_combination): (_, &[&str], &[&str]) = match by_rank {
            true => ("$rankFusion", &["pipelines"], &["weights"]),
            false => ("$scoreFusion", &["pipelines", "normalization"], &["weights", "method", "expression"]),
        };
        let stage = Specification::new(name, argument, &["input", "combination", "scoreDetails"])?;
        let input_name = format!("{name}.input");
        let input = Specification::new(&input_name, stage.require("input")?, of_input)?;
        let combination_name = format!("{name}.combination");
        let none = Document::new();
        let options = Specification::of(
            &combination_name,
            stage.document("combination")?.unwrap_or(&none),
            of_combination,
        )?;
        input.require("pipelines")?;
        if !by_rank {
            input.require("normalization")?;
        } else if stage.get("combination").is_some() {
            options.require("weights")?;
        }
        let pipelines = input.document("pipelines")?.unwrap_or(&none);
        if pipelines.is_empty() {
            return Err(DocumentError::bad_value(format!("{name} needs at least one input pipeline")));
        }
        let inputs = pipelines.iter().map(|(input, stages)| Input::parse(name, input, stages, place, scope));
        let mut inputs = inputs.collect::<Result<Vec<_>, _>>()?;
        inputs.sort_by(|a, b| a.name.cmp(&b.name));
        let combination = match by_rank {
            true => Combination::Ranks,
            false => parse_combination(&options, Normalization::parse(&input)?, &inputs, scope.variables)?,
        };
        set_weights(name, options.document("weights")?.unwrap_or(&none), &mut inputs)?;
        Ok(Self {
            name,
            argument: Arc::new(crate::memory::copy(argument)?),
            inputs,
            combination,
            has_details: stage.get("scoreDetails") == Some(&Bson::Boolean(true)),
        })
    }

    /// The kinds of metadata that its rows can have.
    pub(in crate::pipeline) fn available_metadata(&self) -> Metadata {
        if self.has_details { Metadata::SCORE | Metadata::SCORE_DETAILS } else { Metadata::SCORE }
    }

    /// Lets its inputs omit the fields that are not `wanted`.
    pub(in crate::pipeline) fn narrow(&mut self, wanted: &UsedFields) {
        let mut wanted = wanted.clone();
        if let Combination::Formula(_, formula) = &self.combination {
            wanted.add_expression(&formula.written);
        }
        self.inputs.iter_mut().for_each(|input| input.narrow(wanted.clone()));
    }

    /// The number of stages that can use much memory at the same time: its two sorts, or the first of them and one input.
    pub(in crate::pipeline) fn holders(&self) -> usize {
        1 + self.inputs.iter().map(|input| input.pipeline.holders()).fold(1, usize::max)
    }

    /// The stage of the input that runs first, if that input reads a search index.
    pub(in crate::pipeline) fn first_search(&self) -> Option<&SearchStage> {
        self.inputs.first()?.pipeline.search_stage()
    }

    /// The stage as it was written.
    pub(in crate::pipeline) fn to_document(&self) -> Document {
        doc! {self.name: &*self.argument}
    }
}

/// Reads the method of a `$scoreFusion`.
fn parse_combination(
    options: &Specification<'_>,
    normalization: Normalization,
    inputs: &[Input],
    variables: &Variables,
) -> Result<Combination, DocumentError> {
    let written = match (options.text("method")?.unwrap_or("avg"), options.get("expression")) {
        ("avg", None) => return Ok(Combination::Average(normalization)),
        ("expression", Some(written)) => written,
        ("avg" | "expression", _) => {
            let message =
                "$scoreFusion needs combination.expression with the method 'expression', and only with that";
            return Err(DocumentError::location(10017300, message));
        }
        (other, _) => {
            let message = format!("'{other}' is not a method of $scoreFusion: use avg or expression");
            return Err(DocumentError::bad_value(message));
        }
    };
    if options.get("weights").is_some() {
        let message =
            "$scoreFusion can't have both weights and an expression: multiply within the expression";
        return Err(DocumentError::location(10017301, message));
    }
    let mut declared = variables.clone();
    for input in inputs {
        Variables::check_name(&input.name)?;
        declared = declared.with(&input.name, None);
    }
    let expression = Expression::parse(written, &declared)?;
    // Each input has metadata of its own, so the combined row has none yet.
    Metadata::used_in(written).check_within(Metadata::default())?;
    let formula = Formula {
        expression,
        written: crate::memory::copy(written)?,
        shown: details::show_expression(written),
    };
    Ok(Combination::Formula(normalization, Arc::new(formula)))
}

/// Gives the `inputs`, which are sorted by name, their `weights`.
fn set_weights(fusion: &str, weights: &Document, inputs: &mut [Input]) -> Result<(), DocumentError> {
    for (name, weight) in weights {
        let wrong = |code, problem: &str| {
            DocumentError::location(code, format!("the weight '{name}' of {fusion} {problem}"))
        };
        let Ok(at) = inputs.binary_search_by(|input| input.name.cmp(name)) else {
            let code = if weights.len() > inputs.len() { 9460301 } else { 9967500 };
            return Err(wrong(code, "names no input pipeline"));
        };
        let number = Number::of(weight)
            .ok_or_else(|| wrong(13118, &format!("must be a number, but found {}", type_name(weight))))?;
        if number.is_nan() || number.to_double() < 0.0 {
            return Err(wrong(9460300, "must be zero or more"));
        }
        inputs[at].weight = number.to_double();
    }
    Ok(())
}
