//! Messages that the command line shows too, set for a page.

use std::fmt::Display;

use askama::Template;
use askama::filters::HtmlSafe;
use coffer_keyring::kms::KeyName;

/// How much of a key's id people compare.
const SHOWN_CHARACTERS: usize = 8;

/// What it has between backticks is set as code.
#[derive(Template)]
#[template(path = "widgets/prose.html")]
pub struct Prose {
    parts: Vec<Part>,
}

impl HtmlSafe for Prose {}

enum Part {
    Text(String),
    Code(String),
    /// The short name of a key, and its ARN.
    Key(String, String),
}

impl Prose {
    /// For reports, and for errors in which people look for a typing mistake.
    pub fn whole(text: impl Display) -> Self {
        let text = text.to_string();
        let pieces = text.splitn(text.matches('`').count() / 2 * 2 + 1, '`').map(str::to_owned);
        let part = |(place, piece)| if place % 2 == 0 { Part::Text(piece) } else { Part::Code(piece) };
        Self { parts: pieces.enumerate().map(part).collect() }
    }

    /// Shows each key by its Region and the end of its id, with a button that copies its ARN.
    pub fn with_short_keys(text: impl Display) -> Self {
        let mut parts = Vec::new();
        for part in Self::whole(text).parts {
            match part {
                Part::Text(text) => split_at_keys(&text, &mut parts),
                other => parts.push(other),
            }
        }
        Self { parts }
    }
}

/// A line may break between these: in an ARN before its account, and in a call's name after its service.
fn unbroken(text: &str) -> Vec<&str> {
    let is_break = |at: &usize| {
        let (before, after) = text.split_at(*at);
        before.ends_with("::") || before.ends_with('/') && after.starts_with(char::is_uppercase)
    };
    let breaks = text.char_indices().map(|(at, _)| at).filter(is_break).chain([text.len()]);
    breaks.scan(0, |start, end| Some(&text[std::mem::replace(start, end)..end])).collect()
}

fn split_at_keys(text: &str, parts: &mut Vec<Part>) {
    let mut done = 0;
    for (start, _) in text.match_indices("arn:") {
        let is_part = |c: char| c.is_ascii_alphanumeric() || ":/-".contains(c);
        let arn = text[start..].split(|c| !is_part(c)).next().unwrap_or_default().trim_end_matches(':');
        if let Some(key) = KeyName::parse(arn).ok().filter(|_| start >= done) {
            let name = format!("{} …{}", key.region(), &arn[arn.len() - SHOWN_CHARACTERS..]);
            parts.extend([Part::Text(text[done..start].to_owned()), Part::Key(name, arn.to_owned())]);
            done = start + arn.len();
        }
    }
    parts.push(Part::Text(text[done..].to_owned()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_code_and_text_stays_text() {
        assert_eq!(Prose::whole("run `a <b>` or ` c").to_string(), "run <code>a &#60;b&#62;</code> or ` c");
    }

    #[test]
    fn a_call_may_break_after_its_service() {
        assert_eq!(Prose::whole("é KeyAdmin/RotateKey a/b").to_string(), "é KeyAdmin/<wbr>RotateKey a/b");
    }

    #[test]
    fn a_key_gets_its_short_name_except_in_a_command() {
        let arn = "arn:aws:kms:us-east-1:111122223333:key/mrk-9b5c0051dbf643bcbc8d74dfea830d6c";
        let page =
            Prose::with_short_keys(format!("<{arn}: see `x {arn}`, arn:aws:iam::1:role/a.")).to_string();
        assert!(page.starts_with("&#60;<span") && page.contains(">us-east-1 …ea830d6c</code>"), "{page}");
        assert!(
            page.ends_with(&format!("</span>: see <code>x {arn}</code>, arn:aws:iam::<wbr>1:role/a.")),
            "{page}"
        );
        assert!(page.contains(&format!("data-arn=\"{arn}\"")), "{page}");
    }
}
