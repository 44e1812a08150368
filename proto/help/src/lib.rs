//! The pages in `docs/help`, compiled in so that `coffer explain` and the console work offline.
//!
//! The pages have a crate of their own, so that editing a page rebuilds only `coffer` and `coffer-admin`.

use coffer_proto::help::HelpCode;

/// The page of `code`, in Markdown.
pub const fn page(code: HelpCode) -> &'static str {
    macro_rules! pages {
        ($($variant:ident $code:literal $slug:literal $title:literal $remedy:literal;)*) => {
            match code {
                $(HelpCode::$variant => include_str!(concat!("../../../docs/help/", $code, ".md")),)*
            }
        };
    }
    coffer_proto::help_table!(pages)
}

#[cfg(test)]
mod tests;
