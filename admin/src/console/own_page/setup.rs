//! The steps by which a tenant sets up its key: it chooses its service, names the key, allows its use, and connects it.
//!
//! The answers are in the page's query, so nothing is stored before the last step, and the page needs no scripts.

use askama::Template;
use askama::filters::HtmlSafe;
use coffer_keyring::kms::KeyName;

use super::aws::{self, AwsSteps};
use super::vault::{self, DEFAULT_ENGINE, VaultSteps};
use crate::actions::tenant_link::LinkHolder;
use crate::console::prose::Prose;
use crate::console::widgets::{Field, Form};
use crate::problem::{Problem, Result};
use crate::web::Fields;

/// The values of the answer `service`, with their labels.
const SERVICES: [(&str, &str); 3] =
    [("aws", "AWS KMS"), ("vault", "Vault or OpenBao"), ("other", "Another service")];

#[derive(Template)]
#[template(path = "own_setup.html")]
pub struct Setup<'a> {
    vendor: &'a str,
    token: &'a str,
    answers: Fields,
    /// `None` until a key is named.
    steps: Option<Result<Steps>>,
    connect: Form<'a>,
}

impl HtmlSafe for Setup<'_> {}

enum Steps {
    Aws(AwsSteps),
    Vault(VaultSteps),
}

impl<'a> Setup<'a> {
    pub async fn new(holder: &'a LinkHolder, query: &'a Fields, connect: Form<'a>) -> Self {
        let untried = if holder.tenant.key_version == 0 { holder.tenant.key.as_str() } else { "" };
        let answers = if query.find("service").is_some() { query.clone() } else { answers_of(untried) };
        let steps = match answers.get("service") {
            "aws" if answers.find("key").is_some() => Some(aws_steps(holder, answers.get("key")).await),
            "vault" if answers.find("address").is_some() => {
                Some(vault::parse_key(&answers).map(|key| Steps::Vault(VaultSteps::new(&holder.tenant, key))))
            }
            _ => None,
        };
        Self { vendor: &holder.vendor, token: query.get("token"), answers, steps, connect }
    }

    /// Whether it ends with a button that tests the key.
    pub fn has_test(&self) -> bool {
        matches!(self.steps, Some(Ok(_)))
    }

    fn service(&self) -> &str {
        self.answers.get("service")
    }

    fn has_chosen(&self, service: &str) -> bool {
        self.service() == service
    }

    fn question(&self, name: &'static str, label: &str) -> Field {
        let form = Form { action: "show", obstacle: None, ..self.connect };
        form.field(name, label).value(self.answers.get(name))
    }
}

/// The answers that lead to a key which was named earlier, and doesn't work yet.
fn answers_of(key: &str) -> Fields {
    let (service, answers) = match KeyName::parse(key) {
        Ok(KeyName::Aws(key)) => ("aws", vec![("key", key.to_string())]),
        Ok(KeyName::Vault(key)) => ("vault", vault::answers(&key)),
        Ok(_) => ("other", Vec::new()),
        Err(_) => ("", Vec::new()),
    };
    let all = answers.into_iter().chain([("service", service.to_owned())]);
    Fields(all.map(|(name, value)| (name.to_owned(), value)).collect())
}

async fn aws_steps(holder: &LinkHolder, key: &str) -> Result<Steps> {
    let key = aws::parse_key(key)?;
    let members = holder.aws_identities().await?;
    if members.is_empty() {
        let vendor = &holder.vendor;
        return Err(Problem::unavailable(format!(
            "The identity of {vendor} in AWS is not known, and your role must trust it. Ask {vendor} to set `aws_principal` in its console."
        )));
    }
    Ok(Steps::Aws(AwsSteps::new(&holder.tenant, key, &members)))
}
