//! Parses the operators of `$search`.

use std::ops::Range;

use bson::{Bson, Document};

use super::dictionary::Fuzzy;
use crate::{
    error::invalid_query,
    options::{MAX_PATH_BYTES, Options, Parsed, checked_path, document, one_or_many},
    value::{TYPE_NAMES, ValueType},
};

pub const NAMES: [&str; 9] =
    ["text", "phrase", "autocomplete", "wildcard", "equals", "in", "range", "exists", "compound"];

/// Larger factors could overflow scores.
const MAX_BOOST: f64 = 1e9;

pub struct Operator {
    pub kind: Kind,
    pub score: Score,
}

/// How the scores of an operator are changed.
#[derive(Clone, Copy)]
pub enum Score {
    Boost(f32),
    Constant(f32),
}

pub enum Kind {
    Text {
        paths: Vec<Path>,
        queries: Vec<String>,
        needs_all: bool,
        fuzzy: Option<Fuzzy>,
    },
    Phrase {
        paths: Vec<Path>,
        queries: Vec<String>,
        slop: u32,
    },
    Autocomplete {
        path: String,
        queries: Vec<String>,
        is_sequential: bool,
        fuzzy: Option<Fuzzy>,
    },
    Wildcard {
        paths: Vec<Path>,
        patterns: Vec<String>,
        allows_analyzed: bool,
    },
    /// `equals` and `in`.
    In {
        paths: Vec<String>,
        values: Vec<Bson>,
    },
    /// Each bound has the name of its comparison.
    Range {
        paths: Vec<String>,
        bounds: Vec<(&'static str, Bson)>,
    },
    Exists {
        path: String,
    },
    Compound(Compound),
}

pub struct Compound {
    pub must: Vec<Operator>,
    pub filter: Vec<Operator>,
    pub should: Vec<Operator>,
    pub must_not: Vec<Operator>,
    pub min_should: usize,
}

/// Where words are looked for.
pub enum Path {
    /// A path, and the name of one of its analyzers, which is empty for the main one.
    Named(String, String),
    /// All paths that fit a pattern with `*`.
    Pattern(String),
}

/// A range of terms.
pub type Terms = Range<Vec<u8>>;

impl Operator {
    /// Parses the one operator among `fields`, which are known to have no other options than `besides`.
    pub fn parse_among(place: &str, fields: &Document, besides: &[&str]) -> Parsed<Self> {
        Options::of(place, fields, &[&NAMES, besides].concat())?;
        let mut operators = fields.iter().filter(|(name, _)| NAMES.contains(&name.as_str()));
        match (operators.next(), operators.next()) {
            (Some((name, specification)), None) => Self::parse(name, specification),
            _ => Err(invalid_query(format!(
                "{place} needs exactly one operator; combine several with compound"
            ))),
        }
    }

    fn parse(name: &str, specification: &Bson) -> Parsed<Self> {
        let known: &[&str] = match name {
            "text" => &["path", "query", "fuzzy", "matchCriteria"],
            "phrase" => &["path", "query", "slop"],
            "autocomplete" => &["path", "query", "fuzzy", "tokenOrder"],
            "wildcard" => &["path", "query", "allowAnalyzedField"],
            "equals" | "in" => &["path", "value"],
            "range" => &["path", "gt", "gte", "lt", "lte"],
            "exists" => &["path"],
            _ => &["must", "mustNot", "should", "filter", "minimumShouldMatch"],
        };
        let options =
            &Options::new(&format!("the operator {name}"), specification, &[known, &["score"]].concat())?;
        let kind = match name {
            "text" => Kind::Text {
                paths: paths(options)?,
                queries: strings(options, "query")?,
                needs_all: options.choice("matchCriteria", &[("any", false), ("all", true)])? == Some(true),
                fuzzy: fuzzy(options)?,
            },
            "phrase" => Kind::Phrase {
                paths: paths(options)?,
                queries: strings(options, "query")?,
                slop: options.integer("slop", 0..=i32::MAX as u32)?.unwrap_or(0),
            },
            "autocomplete" => Kind::Autocomplete {
                path: options.path("path")?.to_owned(),
                queries: strings(options, "query")?,
                is_sequential: options.choice("tokenOrder", &[("any", false), ("sequential", true)])?
                    == Some(true),
                fuzzy: fuzzy(options)?,
            },
            "wildcard" => Kind::Wildcard {
                paths: paths(options)?,
                patterns: patterns(options)?,
                allows_analyzed: options.flag("allowAnalyzedField")? == Some(true),
            },
            "equals" | "in" => {
                // Here null is a value.
                let value = options.required("value", document(name, specification)?.get("value"))?;
                let values = if name == "in" { one_or_many(value) } else { std::slice::from_ref(value) };
                if values.iter().any(|value| ValueType::of(value).is_none()) {
                    return Err(options.wrong("value", TYPE_NAMES));
                }
                Kind::In { paths: plain_paths(options)?, values: values.to_vec() }
            }
            "range" => Kind::Range { paths: plain_paths(options)?, bounds: bounds(options)? },
            "exists" => Kind::Exists { path: options.path("path")?.to_owned() },
            _ => Kind::Compound(compound(options)?),
        };
        Ok(Self { kind, score: score(options)? })
    }
}

fn compound(options: &Options<'_>) -> Parsed<Compound> {
    let clauses = |name: &str| -> Parsed<Vec<Operator>> {
        let place = format!("a clause of \"{name}\"");
        let all = options.get(name).map_or(&[][..], one_or_many).iter();
        all.map(|clause| Operator::parse_among(&place, document(&place, clause)?, &[])).collect()
    };
    let should = clauses("should")?;
    let compound = Compound {
        must: clauses("must")?,
        filter: clauses("filter")?,
        must_not: clauses("mustNot")?,
        min_should: options.integer("minimumShouldMatch", 0..=should.len() as u32)?.unwrap_or(0) as usize,
        should,
    };
    match [&compound.must, &compound.filter, &compound.should, &compound.must_not]
        .iter()
        .all(|all| all.is_empty())
    {
        true => Err(invalid_query("the operator compound needs a clause in must, mustNot, should or filter")),
        false => Ok(compound),
    }
}

fn strings(options: &Options<'_>, option: &str) -> Parsed<Vec<String>> {
    let all = one_or_many(options.need(option)?)
        .iter()
        .map(|value| value.as_str().filter(|text| !text.is_empty()).map(str::to_owned));
    let all: Option<Vec<String>> = all.collect();
    all.filter(|all| !all.is_empty())
        .ok_or_else(|| options.wrong(option, "a string or an array of strings, and not empty"))
}

fn patterns(options: &Options<'_>) -> Parsed<Vec<String>> {
    let all = strings(options, "query")?;
    match all.iter().all(|pattern| pattern.len() <= MAX_PATH_BYTES) {
        true => Ok(all),
        false => Err(options.wrong("query", &format!("at most {MAX_PATH_BYTES} bytes long"))),
    }
}

fn plain_paths(options: &Options<'_>) -> Parsed<Vec<String>> {
    let all = strings(options, "path")?;
    all.iter().try_for_each(|path| checked_path(path).map(drop)).map(|()| all)
}

fn paths(options: &Options<'_>) -> Parsed<Vec<Path>> {
    let parse = |path: &Bson| match path {
        Bson::String(path) => Ok(Path::Named(checked_path(path)?.to_owned(), String::new())),
        Bson::Document(fields) if fields.contains_key("wildcard") => {
            Ok(Path::Pattern(Options::of("a path", fields, &["wildcard"])?.path("wildcard")?.to_owned()))
        }
        Bson::Document(fields) => {
            let options = Options::of("a path", fields, &["value", "multi"])?;
            Ok(Path::Named(
                options.path("value")?.to_owned(),
                options.string("multi")?.unwrap_or_default().to_owned(),
            ))
        }
        _ => Err(options.wrong("path", "a string, a document, or an array of them")),
    };
    match one_or_many(options.need("path")?) {
        [] => Err(options.wrong("path", "at least one path")),
        all => all.iter().map(parse).collect(),
    }
}

fn bounds(options: &Options<'_>) -> Parsed<Vec<(&'static str, Bson)>> {
    let mut bounds = Vec::new();
    for names in [["gt", "gte"], ["lt", "lte"]] {
        let mut given = names.into_iter().filter_map(|name| Some((name, options.get(name)?.clone())));
        bounds.extend(given.next());
        if given.next().is_some() {
            return Err(options.wrong(names[0], &format!("left out beside \"{}\"", names[1])));
        }
    }
    let kind = |value: &Bson| match ValueType::of(value) {
        Some(ValueType::Fraction) => Some(ValueType::Integer),
        Some(ValueType::Boolean | ValueType::Uuid) => None,
        other => other,
    };
    match bounds.first().and_then(|(_, value)| kind(value)) {
        Some(first) if bounds.iter().all(|(_, value)| kind(value) == Some(first)) => Ok(bounds),
        _ => Err(invalid_query(
            "the operator range needs gt, gte, lt or lte, with bounds of one type: numbers, dates, strings or ObjectIds",
        )),
    }
}

fn fuzzy(options: &Options<'_>) -> Parsed<Option<Fuzzy>> {
    let Some(fuzzy) = options.get("fuzzy") else { return Ok(None) };
    let options = Options::new("fuzzy", fuzzy, &["maxEdits", "prefixLength", "maxExpansions"])?;
    Ok(Some(Fuzzy {
        max_edits: options.integer("maxEdits", 1..=2)?.unwrap_or(2),
        prefix_length: options.integer("prefixLength", 0..=i32::MAX as u32)?.unwrap_or(0) as usize,
        max_expansions: options.integer("maxExpansions", 1..=1000)?.unwrap_or(50) as usize,
    }))
}

fn score(options: &Options<'_>) -> Parsed<Score> {
    let Some(score) = options.get("score") else { return Ok(Score::Boost(1.0)) };
    let score = Options::new("score", score, &["boost", "constant"])?;
    let value = |name: &str| -> Parsed<Option<f32>> {
        let Some(part) = score.get(name) else { return Ok(None) };
        let part = Options::new(name, part, &["value"])?;
        let value = part.required("value", part.number("value")?)?;
        match (0.0..=MAX_BOOST).contains(&value) {
            true => Ok(Some(value as f32)),
            false => Err(part.wrong("value", &format!("a number from 0 to {MAX_BOOST}"))),
        }
    };
    match (value("boost")?, value("constant")?) {
        (Some(boost), None) => Ok(Score::Boost(boost)),
        (None, Some(constant)) => Ok(Score::Constant(constant)),
        _ => Err(options.wrong("score", "either a boost or a constant")),
    }
}
