//! The parts that pages are made of. Each is a template, so what it shows is escaped.

use std::collections::BTreeSet;
use std::fmt::Display;

use askama::Template;
use askama::filters::HtmlSafe;
use coffer_proto::check::Check;
use coffer_proto::help::{self, HelpCode};
use parking_lot::Mutex;

use super::prose::Prose;
use crate::fleet::Health;
use crate::model::Moment;
use crate::problem::Problem;
use crate::web::Fields;

/// A word and a shape, never a colour alone. It is green only by a [`Check`] that is good.
#[derive(Clone, Copy, Template)]
#[template(
    ext = "html",
    source = r#"<span{% if let Some(at) = confirmed %} title="Confirmed at {{ at.readable() }}"{% endif %} class="state {{ tone }}">{{ word }}</span>"#
)]
pub struct State {
    tone: &'static str,
    word: &'static str,
    confirmed: Option<Moment>,
}

impl HtmlSafe for State {}

impl State {
    pub const UNKNOWN: Self = Self::neutral("Unknown");

    /// `word` in green, or else unknown.
    pub fn good(word: &'static str, check: Check) -> Self {
        match check.is_good() {
            true => Self { tone: "good", word, confirmed: Moment::of_check(check) },
            false => Self::UNKNOWN,
        }
    }

    /// This one if it is green, or else `other`.
    pub fn or(self, other: Self) -> Self {
        if self.tone == "good" { self } else { other }
    }

    pub const fn neutral(word: &'static str) -> Self {
        Self { tone: "neutral", word, confirmed: None }
    }

    pub const fn warning(word: &'static str) -> Self {
        Self { tone: "warning", word, confirmed: None }
    }

    pub const fn bad(word: &'static str) -> Self {
        Self { tone: "bad", word, confirmed: None }
    }

    /// `check` must confirm that a key is accessible.
    pub fn of_key(health: Health, check: Check) -> Self {
        match health {
            Health::Accessible => Self::good("Key accessible", check),
            Health::NotEncrypted => Self::warning("Not encrypted"),
            Health::Unknown => Self::UNKNOWN,
            Health::Throttled => Self::warning("KMS throttled"),
            Health::Unreachable => Self::warning("KMS unreachable"),
            Health::Down => Self::bad("Member down"),
            Health::Sealed => Self::bad("Sealed"),
            Health::Misconfigured => Self::bad("Key unusable"),
            Health::Denied => Self::bad("Key denied"),
        }
    }
}

/// The result of a form, at the top of the next page.
#[derive(Clone, Template)]
#[template(path = "widgets/message.html")]
pub struct Message {
    tone: &'static str,
    text: String,
    help: Option<HelpCode>,
    pub lines: Vec<String>,
    /// Errors in the words of a program, which are shown on demand.
    pub technical: Vec<String>,
    pub values: Vec<(&'static str, String)>,
    /// Whether the values can't be shown again.
    pub is_shown_once: bool,
}

impl HtmlSafe for Message {}

impl Message {
    pub fn success(text: impl Into<String>) -> Self {
        Self {
            tone: "good",
            text: text.into(),
            help: None,
            lines: Vec::new(),
            technical: Vec::new(),
            values: Vec::new(),
            is_shown_once: false,
        }
    }

    pub fn warning(text: &str) -> Self {
        Self { tone: "warning", ..Self::success(text) }
    }
}

impl From<&Problem> for Message {
    fn from(Problem { detail, findings, .. }: &Problem) -> Self {
        let help = detail.rfind("CK0").and_then(|at| help::find(detail.get(at..at + 6)?));
        // What AWS says is long, and much the same for every member.
        let text = help
            .filter(|_| findings.contains(detail))
            .map_or(detail.clone(), |code| format!("Nothing was changed: {}.", code.title()));
        let lines = findings.iter().filter(|line| **line != text).cloned().collect();
        Self { tone: "bad", lines, help, ..Self::success(text) }
    }
}

/// Drawn by the macro `form` of `widgets/macros.html`.
pub struct Form<'a> {
    /// The path that it posts to.
    pub target: &'a str,
    pub token: &'a str,
    /// The fields of the form that was sent, which may be another one.
    pub sent: &'a Fields,
    pub action: &'static str,
    pub obstacle: Option<Problem>,
    /// The obstacles of earlier forms on the page.
    pub said: &'a Mutex<BTreeSet<String>>,
}

#[derive(Template)]
#[template(path = "widgets/field.html")]
pub struct Field {
    id: String,
    name: &'static str,
    label: String,
    hint: &'static str,
    placeholder: &'static str,
    /// `select`, or the type of an input.
    kind: &'static str,
    autocomplete: &'static str,
    is_required: bool,
    value: String,
    /// The form was sent, so `value` is what was typed.
    is_typed: bool,
    /// Values and labels.
    options: Vec<(String, String)>,
}

impl HtmlSafe for Field {}

impl Form<'_> {
    /// Whether an earlier form on the page has given this reason. Notes that this one does.
    pub fn repeats(&self, why: &Problem) -> bool {
        !self.said.lock().insert(why.to_string())
    }

    pub fn field(&self, name: &'static str, label: impl Display) -> Field {
        let is_typed = self.sent.get("action") == self.action && !name.contains("password") && name != "code";
        Field {
            id: format!("{}-{name}", self.action),
            name,
            label: label.to_string(),
            hint: "",
            placeholder: "",
            kind: "text",
            autocomplete: "off",
            is_required: true,
            value: if is_typed { self.sent.get(name) } else { "" }.to_owned(),
            is_typed,
            options: Vec::new(),
        }
    }

    pub fn confirmation(&self, name: &str) -> Field {
        self.field("confirm", format!("Type {name} to confirm"))
    }
}

impl Field {
    /// The value before anything is typed. That of a checked box is `true`.
    pub fn value(self, value: impl Display) -> Self {
        if self.is_typed { self } else { Self { value: value.to_string(), ..self } }
    }

    pub fn hint(self, hint: &'static str) -> Self {
        Self { hint, ..self }
    }

    /// What holds if the field stays empty.
    pub fn placeholder(self, placeholder: &'static str) -> Self {
        Self { placeholder, ..self }
    }

    pub fn kind(self, kind: &'static str) -> Self {
        Self { kind, ..self }
    }

    /// What a browser may fill in.
    pub fn autocomplete(self, autocomplete: &'static str) -> Self {
        Self { autocomplete, ..self }
    }

    pub fn optional(self) -> Self {
        Self { is_required: false, ..self }
    }

    pub fn option(mut self, value: impl Display, label: impl Display) -> Self {
        self.options.push((value.to_string(), label.to_string()));
        self.kind("select")
    }

    pub fn options(self, options: impl AsRef<[(String, String)]>) -> Self {
        options.as_ref().iter().fold(self.kind("select"), |field, (value, label)| field.option(value, label))
    }
}

/// Options whose values are their labels.
pub fn choices(all: impl IntoIterator<Item = impl Display>) -> Vec<(String, String)> {
    all.into_iter().map(|one| (one.to_string(), one.to_string())).collect()
}

/// A length of time in its largest sensible unit.
pub fn span(seconds: i64) -> String {
    match seconds.max(0) {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7200 => format!("{} min", seconds / 60),
        seconds @ ..172_800 => format!("{} h", seconds / 3600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

/// With three significant digits, or whole and in groups: 0.25, 12.5, 12,500.
pub fn number(value: f64) -> String {
    if value < 100.0 {
        let text = format!("{value:.*}", if value < 10.0 { 2 } else { 1 });
        return text.trim_end_matches('0').trim_end_matches('.').to_owned();
    }
    let digits: Vec<char> = format!("{value:.0}").chars().collect();
    digits.rchunks(3).rev().map(String::from_iter).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_short() {
        assert_eq!(
            [0.0, 0.254, 10.0, 12.54, 1_234_567.8].map(number),
            ["0", "0.25", "10", "12.5", "1,234,568"]
        );
    }
}
