//! What a tenant does in Vault or OpenBao: it lets members log in with JWTs, and use one key of a transit engine.
//!
//! Invariant: the commands take no access away. They overwrite only what has the tenant's id in its name, and each key has its own role
//! and policy.

use coffer_client::tenants::Tenant;
use coffer_keyring::kms::{KeyName, KeyNameError, VaultKey};
use ring::digest::{SHA256, digest};
use url::Url;

use crate::problem::{Problem, Result};
use crate::web::Fields;

/// Where the transit engine is mounted unless its owner has chosen a path.
pub const DEFAULT_ENGINE: &str = "transit";

pub struct VaultSteps {
    pub key: VaultKey,
    /// The path of the auth method and its role, which `commands` create.
    pub mount: String,
    pub role: String,
    pub commands: String,
}

/// Reads the answers `address`, `name`, `engine` and `namespace`. The address may be that of any page of Vault.
pub fn parse_key(answers: &Fields) -> Result<VaultKey> {
    let [address, name, engine, namespace] =
        ["address", "name", "engine", "namespace"].map(|field| answers.get(field).trim().trim_matches('/'));
    let wrong_address = || {
        Problem::invalid(
            "The address of your Vault must use HTTPS, and look like `https://vault.example.com:8200`.",
        )
    };
    let url =
        if address.contains("://") { Url::parse(address) } else { Url::parse(&format!("vault://{address}")) };
    let url = url.ok().filter(|url| matches!(url.scheme(), "https" | "vault")).ok_or_else(wrong_address)?;
    let host = url.host_str().ok_or_else(wrong_address)?;
    let port = url.port_or_known_default().unwrap_or(VaultKey::PORT);
    if name.is_empty() || name.contains('/') {
        return Err(Problem::invalid("Type only the name of the key, such as `orders`, without a path."));
    }
    let engine = if engine.is_empty() { DEFAULT_ENGINE } else { engine };
    let in_url = url.query_pairs().find(|(option, _)| option == "namespace").map(|(_, value)| value);
    let option = match if namespace.is_empty() { in_url.as_deref().unwrap_or_default() } else { namespace } {
        "" => String::new(),
        namespace => format!("?namespace={namespace}"),
    };
    match KeyName::parse(&format!("vault://{host}:{port}/{engine}/{name}{option}")) {
        Ok(KeyName::Vault(key)) => Ok(*key),
        Err(KeyNameError::Invalid { why, .. }) => {
            Err(Problem::invalid(format!("This is no key in Vault: {why}.")))
        }
        _ => Err(wrong_address()),
    }
}

/// The answers from which [`parse_key`] reads this key.
pub fn answers(key: &VaultKey) -> Vec<(&'static str, String)> {
    vec![
        ("address", format!("https://{}", key.server())),
        ("name", key.path("keys").rsplit('/').next().unwrap_or_default().to_owned()),
        ("engine", key.mount().to_owned()),
        ("namespace", key.namespace().unwrap_or_default().to_owned()),
    ]
}

impl VaultSteps {
    pub fn new(tenant: &Tenant, key: VaultKey) -> Self {
        let namespace =
            key.namespace().map(|name| format!("export VAULT_NAMESPACE={name}\n")).unwrap_or_default();
        let engine = key.mount();
        let [keys, encrypt, decrypt] = ["keys", "encrypt", "decrypt"].map(|operation| key.path(operation));
        let subject = &tenant.id;
        let mount = format!("coffer-{subject}");
        let role = format!("key-{}", hex::encode(&digest(&SHA256, keys.as_bytes()).as_ref()[..4]));
        let public_key = tenant.vault_public_key.trim_end();
        let commands = format!(
            r#"{namespace}vault read sys/mounts/{engine}/tune >/dev/null 2>&1 || vault secrets enable -path={engine} transit
vault read {keys} >/dev/null 2>&1 || vault write -f {keys}
vault policy write {mount}-{role} - <<'END'
path "{encrypt}" {{ capabilities = ["update"] }}
path "{decrypt}" {{ capabilities = ["update"] }}
END
vault read sys/auth/{mount}/tune >/dev/null 2>&1 || vault auth enable -path={mount} jwt
vault write auth/{mount}/config jwt_supported_algs=EdDSA jwt_validation_pubkeys=- <<'END'
{public_key}
END
vault write auth/{mount}/role/{role} \
  role_type=jwt user_claim=sub bound_audiences=coffer bound_subject={subject} \
  token_policies={mount}-{role} token_type=batch token_ttl=1m"#
        );
        Self { key, mount, role, commands }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(given: &[(&str, &str)]) -> Result<VaultKey> {
        let all = given.iter().chain(&[("address", "vault.example.com"), ("name", "orders")]);
        parse_key(&Fields(all.map(|(field, value)| ((*field).to_owned(), (*value).to_owned())).collect()))
    }

    #[test]
    fn every_address_that_people_copy_names_the_key() {
        for (address, expected) in [
            ("Vault.Example.com", "vault://vault.example.com/transit/orders"),
            (" https://vault.example.com:8200/ ", "vault://vault.example.com/transit/orders"),
            ("https://vault.example.com", "vault://vault.example.com:443/transit/orders"),
            ("vault.example.com:8443", "vault://vault.example.com:8443/transit/orders"),
            ("https://[2001:db8::7]:8200/v1/transit/keys/orders", "vault://[2001:db8::7]/transit/orders"),
            (
                "https://vault.example.com:8200/ui/vault/secrets/transit/show/orders?namespace=admin%2Feu&tab=details",
                "vault://vault.example.com/transit/orders?namespace=admin/eu",
            ),
        ] {
            let key = parse(&[("address", address)]).unwrap();
            assert_eq!(key.as_str(), expected);
            let again = answers(&key);
            let again: Vec<_> = again.iter().map(|(field, value)| (*field, value.as_str())).collect();
            assert_eq!(parse(&again).unwrap(), key);
        }
    }

    #[test]
    fn nothing_that_a_shell_would_run_gets_into_the_commands() {
        for wrong in [
            ("address", "http://vault.example.com"),
            ("address", "$(id).example.com"),
            ("address", "https://vault.example.com/?namespace=a;id"),
            ("address", ""),
            ("name", "transit/keys/orders"),
            ("name", "a`id`"),
            ("engine", "a b"),
            ("namespace", "a\nid"),
        ] {
            let error = parse(&[wrong]).unwrap_err().detail;
            assert!(!error.contains("Azure") && !error.contains("ARN"), "{wrong:?}: {error}");
        }
    }
}
