//! The arguments of `aggregate`, `explain`, `distinct`, `find-and-modify`, `bulk` and `run-command`.

use clap::Args;

use super::Read;
use crate::namespace::Namespace;

const AGGREGATE: &str = "\
Examples:
  coffer aggregate iso.languages '[{\"$group\": {\"_id\": \"$type\", \"count\": {\"$sum\": 1}}}]'
  coffer aggregate shop.orders @report.json --output json
  coffer aggregate shop.orders '[{\"$match\": {\"paid\": true}}, {\"$merge\": \"archive\"}]'";

/// `coffer aggregate`.
#[derive(Debug, Args)]
#[command(after_help = AGGREGATE)]
pub struct Aggregate {
    /// The collection, as DB.COLLECTION.
    #[arg(value_name = "DB.COLLECTION")]
    pub namespace: Namespace,
    /// The stages as an array: JSON, @FILE, or - for standard input.
    pub pipeline: String,
    /// The index for the first stages: its name, or its fields as JSON.
    #[arg(long, value_name = "INDEX")]
    pub hint: Option<String>,
    /// The read concern.
    #[arg(long, value_enum, default_value = "linearizable")]
    pub read: Read,
    /// Print canonical extended JSON, which preserves all types, instead of relaxed.
    #[arg(long)]
    pub canonical: bool,
}

const EXPLAIN: &str = "\
Examples:
  coffer explain CK0034
  coffer explain iso.languages '{\"name\": \"German\"}'
  coffer explain shop.orders '{\"paid\": true}' --sort '{\"total\": -1}' --stats
  coffer explain shop.orders --pipeline '[{\"$group\": {\"_id\": \"$customer\"}}]'";

/// `coffer explain`.
#[derive(Debug, Args)]
#[command(after_help = EXPLAIN)]
pub struct Explain {
    /// An error code, such as CK0034, or a collection, as DB.COLLECTION. Omit it to list all codes.
    #[arg(value_name = "CODE or DB.COLLECTION")]
    pub what: Option<String>,
    /// The filter of the query: JSON, @FILE, or - for standard input.
    #[arg(default_value = "{}")]
    pub filter: String,
    /// The sort order, such as '{"name": 1}'.
    #[arg(long, value_name = "JSON")]
    pub sort: Option<String>,
    /// The index to use: its name, or its fields as JSON.
    #[arg(long, value_name = "INDEX")]
    pub hint: Option<String>,
    /// Explain an aggregation pipeline instead of a filter.
    #[arg(long, value_name = "JSON", conflicts_with_all = ["filter", "sort"])]
    pub pipeline: Option<String>,
    /// Also run the query and show its execution statistics.
    #[arg(long)]
    pub stats: bool,
}

/// `coffer distinct`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  coffer distinct iso.languages type '{\"scope\": \"I\"}'")]
pub struct Distinct {
    /// The collection, as DB.COLLECTION.
    #[arg(value_name = "DB.COLLECTION")]
    pub namespace: Namespace,
    /// The field. Use dots for nested fields.
    pub field: String,
    /// The filter: JSON, @FILE, or - for standard input.
    #[arg(default_value = "{}")]
    pub filter: String,
}

const FIND_AND_MODIFY: &str = "\
Examples:
  coffer find-and-modify shop.jobs '{\"taken\": null}' '{\"$set\": {\"taken\": true}}' --sort '{\"priority\": -1}' --new
  coffer find-and-modify shop.jobs '{\"_id\": 7}' --remove";

/// `coffer find-and-modify`.
#[derive(Debug, Args)]
#[command(after_help = FIND_AND_MODIFY)]
pub struct FindAndModify {
    /// The collection, as DB.COLLECTION.
    #[arg(value_name = "DB.COLLECTION")]
    pub namespace: Namespace,
    /// The filter: JSON, @FILE, or - for standard input. One matching document is changed.
    pub filter: String,
    /// Update operators such as '{"$set": {"taken": true}}', a pipeline, or a replacement document.
    #[arg(required_unless_present = "remove", conflicts_with = "remove")]
    pub update: Option<String>,
    /// Delete the document.
    #[arg(long, conflicts_with_all = ["new", "upsert"])]
    pub remove: bool,
    /// Print the document as it is after the update, instead of before.
    #[arg(long)]
    pub new: bool,
    /// Insert a document if none matches.
    #[arg(long)]
    pub upsert: bool,
    /// The sort order that selects one of several matches, such as '{"priority": -1}'.
    #[arg(long, value_name = "JSON")]
    pub sort: Option<String>,
    /// The fields to print, such as '{"name": 1}'.
    #[arg(long, value_name = "JSON")]
    pub projection: Option<String>,
}

const BULK: &str = "\
Each write is a document in mongosh's form:
  {\"insertOne\": {\"document\": {\"_id\": 1}}}
  {\"updateOne\": {\"filter\": {\"_id\": 1}, \"update\": {\"$set\": {\"a\": 1}}, \"upsert\": true}}
  {\"updateMany\": {\"filter\": {}, \"update\": {\"$inc\": {\"a\": 1}}}}
  {\"replaceOne\": {\"filter\": {\"_id\": 1}, \"replacement\": {\"b\": 2}}}
  {\"deleteOne\": {\"filter\": {\"_id\": 1}}}
  {\"deleteMany\": {\"filter\": {}}}

Example:
  coffer bulk shop.orders @writes.json --unordered";

/// `coffer bulk`.
#[derive(Debug, Args)]
#[command(after_help = BULK)]
pub struct Bulk {
    /// The collection, as DB.COLLECTION.
    #[arg(value_name = "DB.COLLECTION")]
    pub namespace: Namespace,
    /// The writes, one after another or in an array: JSON, @FILE, or - for standard input.
    pub writes: String,
    /// Continue after a refused write.
    #[arg(long)]
    pub unordered: bool,
}

/// `coffer run-command`.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  coffer run-command shop '{\"count\": \"orders\", \"query\": {\"paid\": true}}'"
)]
pub struct RunCommand {
    /// The database.
    pub database: String,
    /// The command as a document, starting with its name: JSON, @FILE, or - for standard input.
    pub command: String,
    /// Print canonical extended JSON, which preserves all types, instead of relaxed.
    #[arg(long)]
    pub canonical: bool,
}

/// `coffer queries`.
#[derive(Debug, Args)]
pub struct Queries {
    /// Only this database.
    pub database: Option<String>,
    /// Only the shape with this id, from a member's log.
    #[arg(long, value_name = "ID")]
    pub shape: Option<String>,
    /// How many shapes to list.
    #[arg(long, value_name = "N", default_value = "10")]
    pub limit: std::num::NonZeroUsize,
    #[command(flatten)]
    pub members: super::Members,
}
