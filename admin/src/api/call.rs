//! What a handler gets, and lists in pages.

use schemars::JsonSchema;
use serde::Serialize;

use crate::actions::Scope;
use crate::problem::Result;
use crate::web::Fields;

pub const DEFAULT_PAGE: usize = 100;
pub const MAX_PAGE: usize = 500;

pub struct Call {
    pub scope: Scope,
    pub path: Fields,
    pub query: Fields,
    /// Without the query.
    pub url: String,
    pub version: &'static str,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "PageOf{T}")]
pub struct Page<T> {
    links: Vec<PageLink>,
    results: Vec<T>,
    #[serde(skip_serializing_if = "Option::is_none")]
    total_count: Option<usize>,
}

#[derive(Serialize, JsonSchema)]
struct PageLink {
    /// `self`, `previous` or `next`.
    rel: &'static str,
    href: String,
}

impl Call {
    /// How many items to skip, and to return. Go clients send 0 for the default.
    pub fn range(&self) -> Result<(usize, usize)> {
        let number = self.query.optional::<u32>("pageNum")?.unwrap_or(1).max(1) as usize;
        let size = self
            .query
            .optional("itemsPerPage")?
            .filter(|size| *size > 0)
            .unwrap_or(DEFAULT_PAGE)
            .min(MAX_PAGE);
        Ok(((number - 1) * size, size))
    }

    /// The requested page of `all`.
    pub fn page<T>(&self, all: impl IntoIterator<Item = T>) -> Result<Page<T>> {
        let all: Vec<_> = all.into_iter().collect();
        let (skip, size) = self.range()?;
        self.page_of(all.len(), all.into_iter().skip(skip).take(size).collect())
    }

    /// For `results` that are already the requested part of `total`.
    pub fn page_of<T>(&self, total: usize, results: Vec<T>) -> Result<Page<T>> {
        let (skip, size) = self.range()?;
        let link = |(rel, number): (&'static str, usize)| {
            let mut query = self.query.clone();
            query.0.retain(|(name, _)| name != "pageNum" && name != "itemsPerPage");
            query.0.extend(
                [("pageNum", number), ("itemsPerPage", size)]
                    .map(|(name, value)| (name.to_owned(), value.to_string())),
            );
            PageLink { rel, href: format!("{}?{}", self.url, query.encode()) }
        };
        let number = skip / size + 1;
        let links = [
            Some(("self", number)),
            (skip > 0).then_some(("previous", number - 1)),
            (skip + size < total).then_some(("next", number + 1)),
        ];
        let total_count = (!self.query.get("includeCount").eq_ignore_ascii_case("false")).then_some(total);
        Ok(Page { links: links.into_iter().flatten().map(link).collect(), results, total_count })
    }
}
