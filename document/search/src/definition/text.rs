//! Parses the definition of an index for `$search`.

use bson::{Bson, Document};

use super::{Definition, GramsField, IndexKind, Mapping, WordPart, WordsField};
use crate::{
    analyzer::Analyzer,
    error::invalid_query,
    options::{Options, Parsed, checked_path, document, one_or_many},
    value::ValueType,
};

/// The longest part of a word that `autocomplete` can index.
const MAX_GRAM_LENGTH: u32 = 100;

/// The analyzers of the fields that name none.
#[derive(Clone, Copy)]
struct Defaults {
    analyzer: Analyzer,
    search_analyzer: Analyzer,
}

pub fn parse(definition: &Document) -> Parsed<Definition> {
    if definition.contains_key("fields") && !definition.contains_key("mappings") {
        return Err(invalid_query(
            "Attribute mappings missing: a definition with \"fields\" is for vectors, so give the index the type vectorSearch",
        ));
    }
    let known =
        ["mappings", "analyzer", "searchAnalyzer", "numPartitions", "analyzers", "synonyms", "storedSource"];
    let options = Options::of("the definition of a search index", definition, &known)?;
    options.refuse_unless_off(&["analyzers", "synonyms", "storedSource"])?;
    options.integer("numPartitions", 1..=4)?;
    let defaults =
        Defaults { analyzer: Analyzer::Standard, search_analyzer: Analyzer::Standard }.with(&options)?;
    let mut root = Mapping::default();
    defaults.add_fields(
        &mut root,
        "",
        &Options::new("mappings", options.need("mappings")?, &["dynamic", "fields"])?,
    )?;
    let dynamic = Mapping {
        is_dynamic: true,
        values: {
            use ValueType::{Boolean, Date, Fraction, Integer, Null, ObjectId, Uuid};
            vec![Integer, Fraction, Date, Boolean, ObjectId, Uuid, Null]
        },
        words: vec![defaults.words("", None)],
        ..Mapping::default()
    };
    Ok(Definition { kind: IndexKind::Text, root, dynamic, vectors: Vec::new() })
}

impl Defaults {
    /// The analyzers that `options` name. Queries use the analyzer of the index, unless they are given their own.
    fn with(self, options: &Options<'_>) -> Parsed<Self> {
        let analyzer = Analyzer::parse(options, "analyzer")?;
        Ok(Self {
            analyzer: analyzer.unwrap_or(self.analyzer),
            search_analyzer: Analyzer::parse(options, "searchAnalyzer")?
                .or(analyzer)
                .unwrap_or(self.search_analyzer),
        })
    }

    fn words(self, variant: &str, max_characters: Option<usize>) -> WordsField {
        let Self { analyzer, search_analyzer } = self;
        WordsField { variant: variant.to_owned(), analyzer, search_analyzer, max_characters }
    }

    /// Reads `dynamic` and `fields` of the document at `path`.
    fn add_fields(self, mapping: &mut Mapping, path: &str, options: &Options<'_>) -> Parsed<()> {
        mapping.is_dynamic = options.flag("dynamic")?.unwrap_or(false);
        for (name, types) in options.document("fields")?.into_iter().flatten() {
            let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
            checked_path(&path)?;
            if mapping.is_dynamic && name.contains('.') {
                return Err(invalid_query(format!(
                    "the field \"{path}\" has a dot in a dynamic mapping: nest it in a field of the type document"
                )));
            }
            let field = mapping.entry(name);
            one_or_many(types).iter().try_for_each(|of_type| self.add_type(field, &path, of_type))?;
        }
        Ok(())
    }

    fn add_type(self, field: &mut Mapping, path: &str, specification: &Bson) -> Parsed<()> {
        let name = format!("the field \"{path}\"");
        let options = |known: &[&str]| Options::new(&name, specification, &[&["type"], known].concat());
        let Ok(type_name) = document(&name, specification)?.get_str("type") else {
            return Err(invalid_query(format!("{name} needs a \"type\", such as string")));
        };
        let twice = || Err(invalid_query(format!("{name} has the type {type_name} twice")));
        let values: &[ValueType] = match type_name {
            "document" => return self.add_fields(field, path, &options(&["dynamic", "fields"])?),
            "string" if !field.words.is_empty() => return twice(),
            "string" => return self.add_words(field, &name, "", specification),
            "autocomplete" if field.grams.is_some() => return twice(),
            "autocomplete" => {
                let known = ["analyzer", "tokenization", "minGrams", "maxGrams", "foldDiacritics"];
                field.grams = Some(parse_grams(&options(&known)?)?);
                return Ok(());
            }
            "token" if field.values.contains(&ValueType::String) => return twice(),
            "token" => {
                let normalizers = [("none", false), ("lowercase", true)];
                field.lowers_strings =
                    options(&["normalizer"])?.choice("normalizer", &normalizers)? == Some(true);
                &[ValueType::String]
            }
            "number" => {
                let options = options(&["representation", "indexIntegers", "indexDoubles"])?;
                // Coffer compares all numbers exactly.
                options.hint("representation", &["double", "int64"])?;
                match (options.flag("indexIntegers")?, options.flag("indexDoubles")?) {
                    (Some(false), Some(false)) => {
                        return Err(options.wrong("indexDoubles", "true without integers"));
                    }
                    (Some(false), _) => &[ValueType::Fraction],
                    (_, Some(false)) => &[ValueType::Integer],
                    _ => &[ValueType::Integer, ValueType::Fraction],
                }
            }
            "date" => options(&[]).map(|_| &[ValueType::Date])?,
            "boolean" => options(&[]).map(|_| &[ValueType::Boolean])?,
            "objectId" => options(&[]).map(|_| &[ValueType::ObjectId])?,
            "uuid" => options(&[]).map(|_| &[ValueType::Uuid])?,
            other => {
                return Err(invalid_query(format!(
                    "Coffer does not support the type \"{other}\" of {name}; it supports: string, token, autocomplete, \
                     number, date, boolean, objectId, uuid, document. Vectors need an index of the type vectorSearch"
                )));
            }
        };
        field.values.extend(values.iter().chain(&[ValueType::Null]));
        Ok(())
    }

    fn add_words(self, field: &mut Mapping, name: &str, variant: &str, specification: &Bson) -> Parsed<()> {
        let known = [
            "type",
            "analyzer",
            "searchAnalyzer",
            "ignoreAbove",
            "indexOptions",
            "store",
            "norms",
            "similarity",
            "multi",
        ];
        let options =
            Options::new(name, specification, &known[..known.len() - usize::from(!variant.is_empty())])?;
        // These let Atlas save space by giving up phrases or highlights.
        options.hint("indexOptions", &["offsets", "positions", "freqs", "docs"])?;
        options.flag("store")?;
        options.hint("norms", &["include"])?;
        options.hint("type", &["string"])?;
        if let Some(similarity) = options.get("similarity") {
            Options::new("similarity", similarity, &["type"])?.hint("type", &["bm25"])?;
        }
        let max_characters = options.integer("ignoreAbove", 0..=u32::MAX)?.map(|limit| limit as usize);
        field.words.push(self.with(&options)?.words(variant, max_characters));
        for (variant, specification) in options.document("multi")?.into_iter().flatten() {
            self.add_words(field, name, checked_path(variant)?, specification)?;
        }
        Ok(())
    }
}

fn parse_grams(options: &Options<'_>) -> Parsed<GramsField> {
    let parts = [("edgeGram", WordPart::Start), ("rightEdgeGram", WordPart::End), ("nGram", WordPart::Any)];
    let min_length = options.integer("minGrams", 1..=MAX_GRAM_LENGTH)?.unwrap_or(2);
    let max_length = options.integer("maxGrams", min_length..=MAX_GRAM_LENGTH)?.unwrap_or(min_length.max(15));
    Ok(GramsField {
        analyzer: Analyzer::parse(options, "analyzer")?.unwrap_or(Analyzer::Standard),
        part: options.choice("tokenization", &parts)?.unwrap_or(WordPart::Start),
        min_length: min_length as usize,
        max_length: max_length as usize,
        folds_diacritics: options.flag("foldDiacritics")?.unwrap_or(true),
    })
}
