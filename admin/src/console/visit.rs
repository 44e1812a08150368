//! One request of a signed-in person, and what every page shows around its own content.

use std::borrow::Borrow;
use std::collections::BTreeSet;

use parking_lot::Mutex;

use super::prose::Prose;
use super::routes::Page;
use super::widgets::{Field, Form, Message};
use crate::actions::Scope;
use crate::model::{Cluster, Feature, Right, Secret};
use crate::problem::{Problem, Result};
use crate::web::Fields;

pub struct Visit {
    pub scope: Scope,
    pub page: Page,
    pub path: Fields,
    pub query: Fields,
    /// The path of the page.
    pub here: String,
    /// What was sent, or kept from the previous session.
    pub form: Fields,
    pub message: Option<Message>,
    pub token: String,
    pub new_factor: Secret,
    pub seconds_left: u64,
    /// The page updates itself, and takes only its live parts from the answer.
    pub is_refresh: bool,
    /// The reasons that forms on this page have given for being disabled.
    pub obstacles: Mutex<BTreeSet<String>>,
}

/// The result of a form.
pub struct Done {
    pub message: Message,
    pub next: Next,
}

pub enum Next {
    /// To a path, or to the same page.
    Go(Option<String>),
    /// Nothing was changed, and the form stays filled in.
    Stay,
    /// The change has ended all sessions, and this browser gets a new one.
    NewSession,
    SignOut,
}

pub struct Tab {
    pub label: &'static str,
    pub href: String,
    pub is_current: bool,
}

impl Done {
    pub fn new(text: impl Into<String>) -> Self {
        Self { message: Message::success(text), next: Next::Go(None) }
    }

    /// It worked, but is no good news.
    pub fn with_warning(text: impl Into<String>) -> Self {
        Self { message: Message::warning(&text.into()), next: Next::Go(None) }
    }

    pub fn go(self, path: String) -> Self {
        self.then(Next::Go(Some(path)))
    }

    pub fn then(self, next: Next) -> Self {
        Self { next, ..self }
    }

    pub fn with_lines(mut self, lines: Vec<String>) -> Self {
        self.message.lines = lines;
        self
    }

    /// Adds a value to copy, which is shown this once.
    pub fn with_value(mut self, label: &'static str, value: String) -> Self {
        self.message.is_shown_once = true;
        self.with_text(label, value)
    }

    /// Adds a text to copy, which can be shown again.
    pub fn with_text(mut self, label: &'static str, text: String) -> Self {
        self.message.values.push((label, text));
        self
    }

    pub fn unknown() -> Result<Self> {
        Err(Problem::invalid("This page has no such form."))
    }
}

impl Visit {
    /// The start of the project's paths; empty for the organization.
    pub fn base(&self) -> String {
        self.scope.project_id.map(|id| format!("/projects/{id}")).unwrap_or_default()
    }

    pub fn cluster(&self) -> Result<&Cluster> {
        let found = self.scope.project()?.clusters.get(&self.path.required("cluster")?);
        found.ok_or_else(|| Problem::not_found("CLUSTER_NOT_FOUND", "cluster"))
    }

    /// A form that is disabled, with the reason, if its change is not possible now.
    pub fn form(&self, action: &'static str, right: impl Borrow<Right>) -> Form<'_> {
        // The banner has the reason, once.
        let read_only = self
            .scope
            .app
            .records
            .available()
            .map_err(|_| Problem::unavailable("This can't be changed now."));
        self.form_with(action, self.scope.require(*right.borrow()).and(read_only).err())
    }

    /// One that needs no records.
    pub fn rescue_form(&self, action: &'static str, right: impl Borrow<Right>) -> Form<'_> {
        self.form_with(action, self.scope.require(*right.borrow()).err())
    }

    fn form_with(&self, action: &'static str, obstacle: Option<Problem>) -> Form<'_> {
        Form {
            target: &self.here,
            token: &self.token,
            sent: &self.form,
            action,
            obstacle,
            said: &self.obstacles,
        }
    }

    /// Checks the field in which people repeat the name of what they are about to give up.
    pub fn confirm(&self, name: &str) -> Result<()> {
        if self.form.get("confirm").trim() == name {
            Ok(())
        } else {
            Err(Problem::invalid(format!("Type {name} to confirm.")))
        }
    }

    pub fn tabs(&self) -> Vec<Tab> {
        let tabs: &[_] = match self.scope.project_id {
            Some(_) => &[
                ("Clusters", ""),
                ("Advanced", "/advanced"),
                ("Keys", "/keys"),
                ("Alerts", "/alerts"),
                ("Activity", "/activity"),
                ("Report", "/report"),
                ("Access", "/access"),
                ("Settings", "/settings"),
            ],
            None if self.scope.require(Right::SeeOrganization).is_ok() => {
                &[("Projects", "/"), ("Activity", "/activity"), ("Access", "/access")]
            }
            None => &[("Projects", "/")],
        };
        let tab = |&(label, path): &(&'static str, &str)| Tab {
            label,
            href: self.base() + path,
            is_current: label == self.page.tab(),
        };
        tabs.iter().map(tab).collect()
    }

    /// The pages of one cluster.
    pub fn cluster_tabs(&self) -> Vec<Tab> {
        let tabs = [
            ("Overview", "", true),
            ("Queries", "/queries", self.shows(Feature::Queries)),
            ("Search indexes", "/search", self.shows(Feature::Databases)),
            ("Database users", "/users", self.scope.require(Right::ManageUsers).is_ok()),
            ("Tenants", "/tenants", true),
            ("Backups", "/backups", true),
        ];
        let tab = |(label, path, is_shown): (_, _, bool)| {
            let href = format!("{}/clusters/{}{path}", self.base(), self.cluster().ok()?.id);
            is_shown.then(|| Tab { label, is_current: href == self.here, href })
        };
        tabs.into_iter().filter_map(tab).collect()
    }

    pub fn shows(&self, feature: impl Borrow<Feature>) -> bool {
        self.scope.project().is_ok_and(|project| project.has(*feature.borrow()))
    }

    /// A field of a form that only selects what the page shows.
    pub fn choice(&self, name: &'static str, label: &str) -> Field {
        self.form_with("show", None).field(name, label).value(self.query.get(name))
    }

    pub fn prose(&self, text: impl std::fmt::Display) -> Prose {
        Prose::with_short_keys(text)
    }

    /// With the keys' ARNs, for what is printed or saved.
    pub fn whole_prose(&self, text: impl std::fmt::Display) -> Prose {
        Prose::whole(text)
    }

    /// Whether one of these forms was sent and is shown again, or was kept from the previous session.
    pub fn has_sent(&self, actions: &str) -> bool {
        actions.split(' ').any(|action| self.form.get("action") == action)
    }

    /// The row that the form `action` is about: a link in it has named it, and then the form's `field` does.
    pub fn chosen(&self, action: &str, field: &str) -> &str {
        if self.has_sent(action) { self.form.get(field) } else { self.query.get(action) }
    }
}
