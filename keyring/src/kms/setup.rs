//! What the owner of a key outside AWS must do, with least privilege. [`super::policy`] has the same for AWS.
//!
//! Invariant: the commands take no access away, also when they are pasted twice or into a service that is already in use.

use ring::digest::{SHA256, digest};

use super::{AzureKey, GoogleKey, KeyName, KmipKey, VaultKey};

/// Commands or options to paste.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// Who does what with the text.
    pub title: &'static str,
    /// Shell variables stand for what the name of the key doesn't say.
    pub text: String,
}

const OPTIONS: &str = "The operator adds this to each member's configuration, keeping the servers that are listed there, and restarts one member after the other";

/// The steps that let members use `key`; none for AWS.
pub fn steps(key: &KeyName) -> Vec<Step> {
    let steps = match key {
        KeyName::Aws(_) => Vec::new(),
        KeyName::Vault(key) => vault(key),
        KeyName::Google(key) => google(key),
        KeyName::Azure(key) => azure(key),
        KeyName::Kmip(key) => kmip(key),
    };
    steps.into_iter().map(|(title, text)| Step { title, text }).collect()
}

fn vault(key: &VaultKey) -> Vec<(&'static str, String)> {
    let namespace =
        key.namespace().map(|name| format!("export VAULT_NAMESPACE={name}\n")).unwrap_or_default();
    let mount = key.mount();
    let [keys, encrypt, decrypt] = ["keys", "encrypt", "decrypt"].map(|call| key.path(call));
    // Each key has its own policy, because a move needs two keys. The hash tells apart `a-b/c` and `a/b-c`.
    let name = keys.replace("/keys/", "-").replace('/', "-").to_ascii_lowercase();
    let policy = format!("coffer-{name}-{}", hex::encode(&digest(&SHA256, keys.as_bytes()).as_ref()[..4]));
    let create = format!(
        "{namespace}vault read sys/mounts/{mount}/tune >/dev/null 2>&1 || vault secrets enable -path={mount} transit\n\
         vault read {keys} >/dev/null 2>&1 || vault write -f {keys}"
    );
    let allow = format!(
        "vault policy write {policy} - <<'END'\n\
         path \"{encrypt}\" {{ capabilities = [\"update\"] }}\n\
         path \"{decrypt}\" {{ capabilities = [\"update\"] }}\n\
         path \"{keys}\" {{ capabilities = [\"read\"] }}\n\
         path \"auth/token/lookup-self\" {{ capabilities = [\"read\"] }}\n\
         END"
    );
    let role = format!(
        r#"role=auth/kubernetes/role/coffer
if [ "$(vault read $role 2>&1)" = "No value found at $role" ]; then
  vault write $role \
    bound_service_account_names="$SERVICE_ACCOUNT" bound_service_account_namespaces="$NAMESPACE" \
    audience=vault token_policies={policy} token_type=batch token_ttl=5m
else
  policies=$(vault read -field=token_policies $role) &&
    vault write $role token_policies="$(echo "$policies {policy}" | tr -d '[]' | xargs -n 1 | sort -u | paste -s -d , -)"
fi"#
    );
    let options = format!(
        "[encryption.vault]\nservers = [\"https://{}\"]\nlogin = \"kubernetes\"\nrole = \"coffer\"\n\
         token_file = \"/var/run/secrets/coffer/token\"",
        key.server()
    );
    vec![
        ("The owner creates the engine and the key, unless they exist", create),
        ("The owner writes the policy", allow),
        ("The owner adds the policy to the members' role, here that of a Kubernetes login", role),
        (OPTIONS, options),
    ]
}

fn google(key: &GoogleKey) -> Vec<(&'static str, String)> {
    let name = key.as_str();
    let grant = |role| {
        format!(
            "gcloud kms keys add-iam-policy-binding {name} \\\n  \
             --member=\"serviceAccount:$SERVICE_ACCOUNT\" --role=roles/cloudkms.{role}"
        )
    };
    vec![
        (
            "The owner creates the key, unless it exists",
            format!("gcloud kms keys create {name} --purpose=encryption"),
        ),
        (
            "The owner lets the members' service account use it, and read its state",
            ["cryptoKeyEncrypterDecrypter", "viewer"].map(grant).join("\n"),
        ),
    ]
}

fn azure(key: &AzureKey) -> Vec<(&'static str, String)> {
    let vault = key.vault();
    let name = key.key();
    let is_hsm = key.cloud().domain.starts_with("managedhsm");
    let (place, kind) = if is_hsm { ("--hsm-name", "RSA-HSM") } else { ("--vault-name", "RSA") };
    let create = format!(
        "az keyvault key show {place} {vault} --name {name} >/dev/null 2>&1 ||\n  \
         az keyvault key create {place} {vault} --name {name} --kty {kind} --size 3072 \\\n  \
         --ops wrapKey unwrapKey sign verify"
    );
    let grant = match is_hsm {
        true => format!(
            "az keyvault role assignment create --hsm-name {vault} --role 'Managed HSM Crypto User' \\\n  \
             --assignee \"$CLIENT_ID\" --scope /keys/{name}"
        ),
        false => format!(
            "az role assignment create --role 'Key Vault Crypto User' --assignee \"$CLIENT_ID\" \\\n  \
             --scope \"$(az keyvault show --name {vault} --query id --output tsv)/keys/{name}\""
        ),
    };
    vec![
        ("The owner creates the key, unless it exists", create),
        ("The owner lets the members' identity use it", grant),
    ]
}

fn kmip(key: &KmipKey) -> Vec<(&'static str, String)> {
    let object = format!(
        "Unique Identifier: {}\nObject: Symmetric Key, AES, 256 bits, Active\nUsage Mask: Encrypt, Decrypt\n\
         Operations for the members' certificate: Encrypt, Decrypt, Get Attributes",
        key.id()
    );
    let options = format!(
        "[encryption.kmip]\nservers = [\"{}\"]\nca = \"/etc/coffer/kmip/ca.pem\"\n\
         certificate = \"/etc/coffer/kmip/client.pem\"",
        key.server()
    );
    vec![("The owner sets up the key with the server's own tools", object), (OPTIONS, options)]
}
