//! The receipts for erasures.

use std::path::Path;

use coffer_client::tenants::receipt;
use serde_json::{Value, json};

use crate::commands::Context;
use crate::failure::Failure;
use crate::input::read_argument;
use crate::output::Output;

pub(super) async fn print(cx: &mut Context, name: &str) -> Result<(), Failure> {
    let file = receipt::to_json(&cx.client.tenants().receipt(name).await?);
    Ok(cx.output.print(format!("{file:#}"), &file)?)
}

pub(super) async fn print_key(cx: &mut Context) -> Result<(), Failure> {
    let key = cx.client.tenants().policy().await?.receipt_public_key;
    if key.is_empty() {
        return Err(Failure::Refused("the replica set makes this key once it has a tenant".to_owned()));
    }
    Ok(cx.output.print(key.trim_end(), &json!({ "public_key": key }))?)
}

pub fn verify(output: &mut Output, file: &Path, public_key: &Path) -> Result<(), Failure> {
    let read = |what, path: &Path| read_argument(what, &format!("@{}", path.display()));
    let statement = receipt::verify(&read("the receipt", file)?, &read("the public key", public_key)?)?;
    let statement = statement.ok_or_else(|| {
        Failure::Refused(
            "the signature is wrong: the receipt was changed, or another key has signed it".to_owned(),
        )
    })?;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let items = |field: &str| statement[field].as_array().into_iter().flatten();
    let mut lines = vec![format!(
        "the signature is valid: replica set {} issued this for the tenant {} at {}",
        text(&statement["replica_set"]),
        text(&statement["tenant"]),
        text(&statement["issued"])
    )];
    lines.extend(
        items("destroyed").map(|item| format!("destroyed at {}: {}", text(&item["at"]), text(&item["what"]))),
    );
    lines.extend(items("attested").map(|item| {
        let [at, by, what, statement] = ["at", "by", "what", "statement"].map(|field| text(&item[field]));
        format!("attested at {at} by {by}, and not verified: {what}. Statement: {statement}")
    }));
    lines.extend(
        items("pending").map(|item| format!("PENDING: {}. {}", text(&item["what"]), text(&item["why"]))),
    );
    lines.extend(items("not_covered").map(|item| format!("not covered: {}", text(item))));
    output.print(lines.join("\n"), &statement)?;
    match statement["complete"] == true {
        true => Ok(()),
        false => Err(Failure::Refused(
            "the erasure was not complete when this receipt was issued: get a newer one".to_owned(),
        )),
    }
}
