//! What members found when they tested a key or a role, as one of Atlas's errors.

use coffer_client::keys::{KmsChangeResponse, KmsFinding};
use http::StatusCode;

use crate::problem::{Problem, Result};

/// The rest would repeat them.
const MAX_SHOWN: usize = 30;

#[derive(Default)]
pub struct Findings {
    errors: Vec<Problem>,
    warnings: Vec<String>,
}

impl Findings {
    pub fn add_change(&mut self, cluster: &str, answer: Result<KmsChangeResponse>) {
        let answer = match answer {
            Ok(answer) => answer,
            Err(problem) => return self.add(cluster, None, Err(problem)),
        };
        let before = self.errors.len();
        self.add(cluster, None, Ok(answer.findings));
        for member in answer.members {
            self.add(cluster, Some(member.member_id), Ok(member.findings));
        }
        if !answer.accepted && self.errors.len() == before {
            self.add(cluster, None, Err(Problem::conflict("CLUSTER_REFUSED", "The change was refused.")));
        }
    }

    pub fn add(&mut self, cluster: &str, member: Option<u64>, found: Result<Vec<KmsFinding>>) {
        let who = member.map_or(format!("Cluster {cluster}"), |id| format!("Cluster {cluster}, member {id}"));
        match found {
            Err(problem) => self.errors.push(Problem { detail: format!("{who}: {problem}"), ..problem }),
            Ok(found) => found.iter().for_each(|finding| self.add_one(&who, finding)),
        }
    }

    pub fn append(&mut self, other: Self) {
        self.errors.extend(other.errors);
        self.warnings.extend(other.warnings);
    }

    fn add_one(&mut self, who: &str, finding: &KmsFinding) {
        let region = if finding.region.is_empty() { String::new() } else { format!(", {}", finding.region) };
        let text = format!("{who}{region}: {} ({})", finding.problem, finding.help_code);
        if finding.warning {
            return self.warnings.push(text);
        }
        let (status, code) = classify(finding);
        self.errors.push(Problem::new(status, code, text));
    }

    /// The warnings, or the error that the owner should deal with first.
    pub fn verdict(mut self) -> Result<Vec<String>> {
        // A denial blocks everything, and a retry doesn't help while something else is wrong.
        self.errors.sort_by_key(|error| {
            (error.code != "ENCRYPTION_AT_REST_SETTINGS_INVALID", error.status.is_server_error())
        });
        self.warnings.truncate(MAX_SHOWN);
        let findings = self.errors.iter().take(MAX_SHOWN).map(|error| error.detail.clone()).collect();
        self.errors.into_iter().next().map_or(Ok(self.warnings), |first| Err(Problem { findings, ..first }))
    }
}

/// Terraform retries `CANNOT_ASSUME_ROLE` and `INVALID_AWS_CREDENTIALS` while IAM catches up, so nothing else gets them.
fn classify(finding: &KmsFinding) -> (StatusCode, &'static str) {
    let code = match finding.help_code.as_str() {
        "CK0006" | "CK0024" => return (StatusCode::NOT_FOUND, "AWS_CUSTOMER_MASTER_KEY_NOT_FOUND"),
        "CK0044" => return (StatusCode::CONFLICT, "CONCURRENT_MODIFICATION"),
        "CK0010" | "CK0012" | "CK0013" | "CK0015" | "CK0016" | "CK0043" => {
            return (StatusCode::SERVICE_UNAVAILABLE, "SERVICE_UNAVAILABLE");
        }
        "CK0001" => "AWS_KMS_CUSTOMER_MASTER_KEY_NOT_ENABLED",
        "CK0002" if finding.problem.to_lowercase().replace(' ', "").contains("pendingimport") => {
            "AWS_KMS_CUSTOMER_MASTER_KEY_PENDING_IMPORT"
        }
        "CK0002" => "AWS_KMS_CUSTOMER_MASTER_KEY_PENDING_DELETION",
        "CK0003" | "CK0007" => "NO_PERMISSION_TO_ENCRYPT_DECRYPT",
        "CK0004" => "CANNOT_ASSUME_ROLE",
        "CK0005" | "CK0011" => "INVALID_AWS_CREDENTIALS",
        "CK0034" => "ENCRYPTION_AT_REST_SETTINGS_INVALID",
        _ => "INVALID_ATTRIBUTE",
    };
    (StatusCode::BAD_REQUEST, code)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict(codes: &[&str], warning: bool) -> Result<Vec<String>> {
        let mut findings = Findings::default();
        let finding = |code: &&str| KmsFinding {
            help_code: (*code).to_owned(),
            problem: "no".to_owned(),
            warning,
            ..Default::default()
        };
        findings.add("orders", Some(2), Ok(codes.iter().map(finding).collect()));
        findings.verdict()
    }

    #[test]
    fn the_error_is_what_must_be_mended_first() {
        let problem = verdict(&["CK0010", "CK0003"], false).unwrap_err();
        assert_eq!((problem.code, problem.findings.len()), ("NO_PERMISSION_TO_ENCRYPT_DECRYPT", 2));
        assert_eq!(problem.detail, "Cluster orders, member 2: no (CK0003)");
        assert_eq!(
            verdict(&["CK0001", "CK0034"], false).unwrap_err().code,
            "ENCRYPTION_AT_REST_SETTINGS_INVALID"
        );
        assert_eq!(verdict(&["CK0043"], false).unwrap_err().status, 503);
        assert_eq!(verdict(&["CK0010"], true).unwrap().len(), 1);
    }

    #[test]
    fn a_refusal_without_a_reason_is_still_one() {
        let mut findings = Findings::default();
        findings.add_change("orders", Ok(KmsChangeResponse::default()));
        assert!(findings.verdict().is_err());
    }
}
