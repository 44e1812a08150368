//! Parses the definition of an index for `$search`.

use bson::{Bson, Document};
use coffer_document::validate_collection_name;

use super::{
    Definition, EmbeddedField, Mapping, Places, SynonymSource, VectorField, WordsField,
    stored_source::StoredSource,
};
use crate::{
    Format,
    analysis::{Analyzer, Analyzers},
    error::invalid_query,
    grams::GramsField,
    keys::{ROOT, Scope},
    options::{Options, Parsed, checked_path, document, one_or_many},
    value::ValueType,
};

/// The most fields of the type `embeddedDocuments`. Each has a number of one byte.
const MAX_EMBEDDED_FIELDS: usize = 250;

/// The types of fields. The first format has those up to `document`.
const TYPES: [&str; 15] = [
    "string",
    "token",
    "autocomplete",
    "number",
    "date",
    "boolean",
    "objectId",
    "uuid",
    "document",
    "embeddedDocuments",
    "geo",
    "stringFacet",
    "numberFacet",
    "dateFacet",
    "knnVector",
];
const TYPES_OF_FIRST_FORMAT: usize = 9;

/// Reads the mappings into a definition.
struct Parser<'d> {
    parsed: &'d mut Definition,
    analyzers: Analyzers,
    /// The analyzers of the fields that name none.
    analyzer: Analyzer,
    search_analyzer: Analyzer,
    /// The scope of the fields that are being read.
    scope: Scope,
}

pub fn parse(parsed: &mut Definition, definition: &Document) -> Parsed<()> {
    if definition.contains_key("fields") && !definition.contains_key("mappings") {
        return Err(invalid_query(
            "Attribute mappings missing: a definition with \"fields\" is for vectors, so give the index the type vectorSearch",
        ));
    }
    let known =
        ["mappings", "analyzer", "searchAnalyzer", "numPartitions", "analyzers", "synonyms", "storedSource"];
    let options = Options::of("the definition of a search index", definition, &known)?;
    if parsed.format == Format::First {
        options.refuse_unless_off(&["analyzers", "synonyms", "storedSource"])?;
    }
    options.integer("numPartitions", 1..=4)?;
    // Release 0.3.0 has accepted false and an empty array for these lists.
    let list =
        |option| if options.get(option) == Some(&false.into()) { Ok(&[][..]) } else { options.array(option) };
    parsed.stored_source = StoredSource::parse(&options)?;
    let analyzers = Analyzers::parse(parsed.format, list("analyzers")?)?;
    parsed.analyzer_bytes = analyzers.resident_bytes();
    parsed.differs_in_third_format = analyzers.differ_in_third_format();
    let mut parser = Parser {
        parsed,
        analyzers,
        analyzer: Analyzer::Standard,
        search_analyzer: Analyzer::Standard,
        scope: ROOT,
    };
    (parser.analyzer, parser.search_analyzer) = parser.analyzers_of(&options)?;
    list("synonyms")?.iter().try_for_each(|source| parser.add_synonyms(source))?;
    let mut root = Mapping::default();
    parser.add_fields(
        &mut root,
        "",
        &Options::new("mappings", options.need("mappings")?, &["dynamic", "fields"])?,
    )?;
    let Parser { analyzer, search_analyzer, .. } = parser;
    parsed.root = root;
    parsed.dynamic = Mapping {
        is_dynamic: true,
        values: {
            use ValueType::{Boolean, Date, Fraction, Integer, Null, ObjectId, Uuid};
            vec![Integer, Fraction, Date, Boolean, ObjectId, Uuid, Null]
        },
        words: vec![WordsField { variant: String::new(), analyzer, search_analyzer, max_characters: None }],
        ..Mapping::default()
    };
    Ok(())
}

impl Parser<'_> {
    /// The analyzers that `options` name, for documents and for queries. Queries use the documents' analyzer, unless
    /// `searchAnalyzer` is given.
    fn analyzers_of(&self, options: &Options<'_>) -> Parsed<(Analyzer, Analyzer)> {
        let analyzer = self.analyzers.named_by(options, "analyzer")?;
        let search_analyzer =
            self.analyzers.named_by(options, "searchAnalyzer")?.or_else(|| analyzer.clone());
        Ok((
            analyzer.unwrap_or_else(|| self.analyzer.clone()),
            search_analyzer.unwrap_or_else(|| self.search_analyzer.clone()),
        ))
    }

    fn add_synonyms(&mut self, specification: &Bson) -> Parsed<()> {
        let options = Options::new("each of the synonyms", specification, &["name", "analyzer", "source"])?;
        let name = options.required("name", options.string("name")?)?;
        let source = options.required("source", options.nested("source", &["collection"])?)?;
        let collection = source.required("collection", source.string("collection")?)?;
        validate_collection_name(collection)?;
        if self.parsed.synonyms.iter().any(|other| other.name == name) {
            return Err(invalid_query(format!("the synonyms \"{name}\" are defined twice")));
        }
        let analyzer = options.required("analyzer", self.analyzers.named_by(&options, "analyzer")?)?;
        self.parsed.synonyms.push(SynonymSource {
            name: name.to_owned(),
            analyzer,
            collection: collection.to_owned(),
        });
        Ok(())
    }

    /// Reads `dynamic` and `fields` of the document at `path`.
    fn add_fields(&mut self, mapping: &mut Mapping, path: &str, options: &Options<'_>) -> Parsed<()> {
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
            // In the first format, only fields of whole values have null.
            if self.parsed.format > Format::First || !field.values.is_empty() {
                field.values.push(ValueType::Null);
            }
        }
        Ok(())
    }

    fn add_type(&mut self, field: &mut Mapping, path: &str, specification: &Bson) -> Parsed<()> {
        let name = format!("the field \"{path}\"");
        let options = |known: &[&str]| Options::new(&name, specification, &[&["type"], known].concat());
        let Ok(type_name) = document(&name, specification)?.get_str("type") else {
            return Err(invalid_query(format!("{name} needs a \"type\", such as string")));
        };
        let types =
            if self.parsed.format == Format::First { &TYPES[..TYPES_OF_FIRST_FORMAT] } else { &TYPES };
        if !types.contains(&type_name) {
            return Err(invalid_query(format!(
                "Coffer does not support the type \"{type_name}\" of {name}; it supports: {}",
                types.join(", ")
            )));
        }
        let twice = || Err(invalid_query(format!("{name} has the type {type_name} twice")));
        match type_name {
            "document" => self.add_fields(field, path, &options(&["dynamic", "fields"])?)?,
            "embeddedDocuments" if field.embedded.is_some() => return twice(),
            "embeddedDocuments" => {
                field.embedded = Some(self.add_embedded(path, &options(&["dynamic", "fields"])?)?)
            }
            "string" if !field.words.is_empty() => return twice(),
            "string" => self.add_words(field, &name, "", specification)?,
            "autocomplete" if field.grams.is_some() => return twice(),
            "autocomplete" => {
                let options =
                    options(&["analyzer", "tokenization", "minGrams", "maxGrams", "foldDiacritics"])?;
                let analyzer = self.analyzers.named_by(&options, "analyzer")?.unwrap_or(Analyzer::Standard);
                field.grams = Some(GramsField::parse(&options, analyzer, self.parsed.format)?);
            }
            "token" if field.values.contains(&ValueType::String) => return twice(),
            "token" => {
                let normalizers = [("none", false), ("lowercase", true)];
                field.lowers_strings =
                    options(&["normalizer"])?.choice("normalizer", &normalizers)? == Some(true);
                field.values.push(ValueType::String);
            }
            "stringFacet" => field.has_facet_strings = options(&[]).map(|_| true)?,
            "number" | "numberFacet" => {
                field.values.extend(number_types(&options(&[
                    "representation",
                    "indexIntegers",
                    "indexDoubles",
                ])?)?);
            }
            "geo" => {
                let has_shapes = options(&["indexShapes"])?.flag("indexShapes")? == Some(true);
                field.places = Some(if has_shapes { Places::All } else { Places::Points });
            }
            "knnVector" if self.scope != ROOT => {
                return Err(invalid_query(format!(
                    "{name} is a vector within embeddedDocuments: move it out"
                )));
            }
            "knnVector" => VectorField::parse(path, &options(&["dimensions", "similarity"])?, "dimensions")?
                .add_to(&mut self.parsed.vectors, &mut field.vector)?,
            _ => field.values.push(options(&[]).map(|_| match type_name {
                "boolean" => ValueType::Boolean,
                "objectId" => ValueType::ObjectId,
                "uuid" => ValueType::Uuid,
                _ => ValueType::Date,
            })?),
        }
        Ok(())
    }

    /// Adds a scope for the documents at `path`.
    fn add_embedded(&mut self, path: &str, options: &Options<'_>) -> Parsed<Scope> {
        let place = self.parsed.embedded.len();
        if place == MAX_EMBEDDED_FIELDS {
            return Err(invalid_query(format!(
                "an index can have {MAX_EMBEDDED_FIELDS} fields of the type embeddedDocuments"
            )));
        }
        self.parsed.embedded.push(EmbeddedField::default());
        let scope = place as Scope + 1;
        let parent = std::mem::replace(&mut self.scope, scope);
        let mut mapping = Mapping::default();
        self.add_fields(&mut mapping, path, options)?;
        self.scope = parent;
        self.parsed.embedded[place] = EmbeddedField { path: path.to_owned(), parent, mapping };
        Ok(scope)
    }

    fn add_words(&self, field: &mut Mapping, name: &str, variant: &str, specification: &Bson) -> Parsed<()> {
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
        let (analyzer, search_analyzer) = self.analyzers_of(&options)?;
        field.words.push(WordsField {
            variant: variant.to_owned(),
            analyzer,
            search_analyzer,
            max_characters,
        });
        for (variant, specification) in options.document("multi")?.into_iter().flatten() {
            self.add_words(field, name, checked_path(variant)?, specification)?;
        }
        Ok(())
    }
}

fn number_types(options: &Options<'_>) -> Parsed<&'static [ValueType]> {
    // Coffer compares all numbers exactly.
    options.hint("representation", &["double", "int64"])?;
    match (options.flag("indexIntegers")?, options.flag("indexDoubles")?) {
        (Some(false), Some(false)) => Err(options.wrong("indexDoubles", "true without integers")),
        (Some(false), _) => Ok(&[ValueType::Fraction]),
        (_, Some(false)) => Ok(&[ValueType::Integer]),
        _ => Ok(&[ValueType::Integer, ValueType::Fraction]),
    }
}
