//! The arguments of `coffer import`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use encoding_rs::Encoding;

use crate::namespace::Namespace;

const EXAMPLES: &str = "\
Examples:
  coffer import iso.languages iso_639-3.json --pointer /639-3 --id-field alpha_3
  coffer import shop.orders orders.json.gz --refused refused.json
  coffer import shop.customers customers.csv --type csv --headerline
  coffer import shop.stock stock.csv --type csv --headerline --mode merge --upsert-fields sku
  coffer import shop.customers customers.tsv --type tsv --columns-have-types \\
      --fields 'name.string(),born.date(2006-01-02),visits.int32()'

Column types are those of mongoimport: auto, string, int32, int64, double, decimal, boolean, date(LAYOUT), \
date_ms(LAYOUT), date_oracle(LAYOUT), binary(base64), binary(base32) and binary(hex). Without types, cells that look like numbers \
become numbers, unless that would lose digits: 01067 stays a string.";

/// The format of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum FileType {
    /// Extended JSON: an array of documents, or one document after another.
    Json,
    /// Comma-separated values. Semicolons, tabs and bars are detected from the first lines.
    Csv,
    /// Tab-separated values.
    Tsv,
}

/// What an import does with a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ImportMode {
    /// Insert it.
    Insert,
    /// Replace the matching document, or insert it.
    Upsert,
    /// Set its fields in the matching document, or insert it.
    Merge,
    /// Delete the matching document.
    Delete,
}

/// What happens to a cell that doesn't have the type of its column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "camelCase")]
pub enum ParseGrace {
    /// Store it as a number or a string.
    AutoCast,
    /// Leave out its field.
    SkipField,
    /// Leave out its row.
    SkipRow,
    /// End the import.
    Stop,
}

/// `coffer import`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct Import {
    /// The collection, as DB.COLLECTION.
    #[arg(value_name = "DB.COLLECTION")]
    pub namespace: Namespace,
    /// The file, or - for standard input.
    pub file: PathBuf,
    /// Where the array of documents is in a JSON file, as a JSON pointer (RFC 6901) such as /639-3.
    #[arg(long, value_name = "POINTER")]
    pub pointer: Option<String>,
    /// The field whose value becomes the _id of documents without one. Use dots for nested fields.
    #[arg(long, value_name = "FIELD")]
    pub id_field: Option<String>,
    /// Documents per write.
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub batch: u32,
    /// Write refused documents to this file as JSON, to correct and import them later.
    #[arg(long, value_name = "FILE")]
    pub refused: Option<PathBuf>,
    /// The format of the file.
    #[arg(long = "type", value_name = "TYPE", value_enum, default_value = "json")]
    pub file_type: FileType,
    /// Read the column names from the first line, or from the line below a title.
    #[arg(long, conflicts_with = "fields")]
    pub headerline: bool,
    /// The column names, separated by commas, or @FILE with one name per line. Dots create nested documents.
    #[arg(long, value_name = "NAMES")]
    pub fields: Option<String>,
    /// Column names are followed by types, such as age.int32().
    #[arg(long, alias = "columnsHaveTypes")]
    pub columns_have_types: bool,
    /// Omit the fields of empty cells, instead of storing empty strings.
    #[arg(long, alias = "ignoreBlanks")]
    pub ignore_blanks: bool,
    /// Read columns such as tags[0] and items[0].sku as elements of arrays, as Compass exports them.
    #[arg(long)]
    #[allow(rustdoc::broken_intra_doc_links, reason = "it is the text of --help")]
    pub array_columns: bool,
    /// The column separator [default: detected from the first lines].
    #[arg(long, value_name = "CHARACTER", value_parser = delimiter)]
    pub delimiter: Option<u8>,
    /// The character encoding of a file that is not Unicode, such as windows-1252, iso-8859-2, shift_jis or gb18030.
    #[arg(long, value_name = "NAME", value_parser = encoding)]
    pub encoding: Option<&'static Encoding>,
    /// What to do with a cell that doesn't have its column's type [default: refuse its row].
    #[arg(long, alias = "parseGrace", value_name = "GRACE", value_enum)]
    pub parse_grace: Option<ParseGrace>,
    /// Accepted as in mongoimport; an array is recognized without it.
    #[arg(long, alias = "jsonArray")]
    pub json_array: bool,
    /// Drop the collection first, with its indexes.
    #[arg(long)]
    pub drop: bool,
    /// What to do with each document [default: insert; with --upsert-fields, upsert].
    #[arg(long, value_name = "MODE", value_enum)]
    mode: Option<ImportMode>,
    /// The fields by which documents match, separated by commas [default: _id]. Large collections need an index on them.
    #[arg(long, alias = "upsertFields", value_name = "FIELDS", value_delimiter = ',')]
    pub upsert_fields: Vec<String>,
    /// Insert all documents without an _id, even if an import of the same or a similar file has inserted them.
    #[arg(long)]
    pub as_new: bool,
}

impl Import {
    /// The mode, as given or implied.
    pub fn mode(&self) -> ImportMode {
        self.mode.unwrap_or(if self.upsert_fields.is_empty() {
            ImportMode::Insert
        } else {
            ImportMode::Upsert
        })
    }

    /// The fields by which a document matches a stored one.
    pub fn match_fields(&self) -> Vec<String> {
        if self.upsert_fields.is_empty() { vec!["_id".to_owned()] } else { self.upsert_fields.clone() }
    }
}

fn delimiter(text: &str) -> Result<u8, String> {
    match text.as_bytes() {
        b"\\t" => Ok(b'\t'),
        [one] if one.is_ascii() && !one.is_ascii_alphanumeric() && !matches!(one, b'"' | b'\n' | b'\r') => {
            Ok(*one)
        }
        _ => Err("expected one character, such as ';', or \\t for a tab".into()),
    }
}

fn encoding(text: &str) -> Result<&'static Encoding, String> {
    Encoding::for_label(text.as_bytes())
        .ok_or_else(|| "unknown encoding: use a WHATWG name, such as windows-1252 or shift_jis".into())
}
