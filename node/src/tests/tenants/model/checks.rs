//! The promises that must hold after every step.

use std::collections::{BTreeMap, BTreeSet};

use coffer_client::Error;
use coffer_proto::ErrorCode;

use super::data::{self, Found, databases, find_all};
use super::run::Run;
use super::state::{Data, Erasure, Presence, Tenant};
use crate::tests::tenants::decryptor::{Contents, all_places};
use crate::tests::tenants::eventually;
use crate::tests::tenants::operator::Receipt;

/// The first words of the failure of each promise that has a planted bug.
pub(super) const LOST_WRITE: &str = "acknowledged writes are missing";
pub(super) const FALSE_RECEIPT: &str = "a receipt is false";
pub(super) const FAILED_RESTORE: &str = "a restore has failed";

/// Checks that a tenant has all acknowledged writes, and nothing that a restore should have replaced.
pub(super) fn compare(tenant: &str, expected: &Data, found: &Found) {
    let missing = Vec::from_iter(expected.acknowledged.difference(&found.ids));
    assert!(missing.is_empty(), "{LOST_WRITE} in {tenant}: {missing:?}");
    let surplus = Vec::from_iter(found.ids.difference(&expected.possible));
    assert!(surplus.is_empty(), "{tenant} has documents from another moment: {surplus:?}");
    assert_eq!(found.has_prepared_index, expected.has_prepared_index, "the index of {tenant}");
}

impl Run {
    pub(super) async fn check(&mut self) {
        // Receipts come first, so that a cleanup has no time to make a premature receipt true.
        self.check_receipts().await;
        for (name, tenant) in &self.model.tenants {
            self.check_data(name, tenant).await;
            if tenant.erasure != Erasure::Done {
                self.check_isolation(name).await;
            }
        }
    }

    /// A serving tenant's login reads the expected documents. Nobody reads those of any other tenant.
    async fn check_data(&self, name: &str, tenant: &Tenant) {
        if tenant.is_serving() {
            return compare(name, &tenant.data, &data::read(&self.logins[name], name, "").await);
        }
        let has_databases = tenant.presence == Presence::Present && tenant.erasure != Erasure::Done;
        for database in databases(name) {
            let answer = eventually(async || definite(find_all(&self.operator, &database, "c").await)).await;
            let is_served = answer.is_ok_and(|documents| has_databases || !documents.is_empty());
            assert!(!is_served, "{database} is served, although its tenant is {tenant:?}");
        }
    }

    /// The login of the tenant `name` learns nothing about another tenant, not even that tenant's state.
    async fn check_isolation(&self, name: &str) {
        let login = &self.logins[name];
        for other in self.model.tenants.keys().filter(|other| *other != name) {
            let [database, _] = databases(other);
            let answer = eventually(async || definite(find_all(login, &database, "c").await)).await;
            let is_unauthorized = |code| ErrorCode::is_among(code, &[ErrorCode::Unauthorized]);
            assert!(
                answer.as_ref().is_err_and(|error| error.code().is_some_and(is_unauthorized)),
                "the login of {name} reads {database}, and gets {answer:?}"
            );
        }
        for listed in eventually(async || login.list_databases().await).await {
            assert!(listed.name.starts_with(&format!("{name}_")), "the login of {name} sees {}", listed.name);
        }
    }

    /// No place yields anything of a tenant if a receipt has ever said that the place has nothing left.
    async fn check_receipts(&mut self) {
        for name in self.model.names(|tenant| tenant.erasure != Erasure::NotOrdered) {
            let receipt = eventually(async || Receipt::fetch(&self.operator, &name).await).await;
            assert!(
                receipt.attested.is_subset(&self.attested),
                "{FALSE_RECEIPT}: nobody has attested these places: {:#}",
                receipt.statement
            );
            let receipts = self.receipts.entry(name).or_default();
            let is_known = |known: &Receipt| {
                known.is_complete == receipt.is_complete
                    && known.destroyed == receipt.destroyed
                    && known.attested == receipt.attested
            };
            if !receipts.iter().any(is_known) {
                receipts.push(receipt);
            }
        }
        for place in all_places(&self.set) {
            let claims = BTreeMap::from_iter(self.receipts.iter().filter_map(|(name, receipts)| {
                Some((name, receipts.iter().find(|receipt| receipt.clears(&place))?))
            }));
            if claims.is_empty() {
                continue;
            }
            let contents = Contents::read(&self.set, &place).await;
            for (name, receipt) in claims {
                let found = contents.findings(&self.traces[name]).await;
                assert_eq!(
                    found,
                    BTreeSet::new(),
                    "{FALSE_RECEIPT}: {place:?} yields {name}: {:#}",
                    receipt.statement
                );
            }
        }
    }
}

/// Makes a result or a refusal the outcome of an attempt, and any other failure a reason to retry.
fn definite<T>(answer: Result<T, Error>) -> Result<Result<T, Error>, Error> {
    match answer {
        Ok(_) | Err(Error::Refused { .. }) => Ok(answer),
        Err(error) => Err(error),
    }
}
