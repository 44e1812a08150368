//! Compiles the .proto files with protox, so that `protoc` need not be installed.

use std::{env, error::Error, fmt::Write, fs, path::PathBuf};

const FILES: [&str; 17] = [
    "coffer/v1/documents.proto",
    "coffer/v1/admin.proto",
    "coffer/v1/key_admin.proto",
    "coffer/v1/kms_access.proto",
    "coffer/v1/backups.proto",
    "coffer/v1/monitoring.proto",
    "coffer/v1/tenants.proto",
    "coffer/v1/tenant_lifecycle.proto",
    "coffer/internal/v1/raft.proto",
    "coffer/internal/v1/copy.proto",
    "coffer/internal/v1/members.proto",
    "coffer/internal/v1/record.proto",
    "coffer/internal/v1/log.proto",
    "coffer/internal/v1/users.proto",
    "coffer/internal/v1/archive.proto",
    "coffer/internal/v1/backup.proto",
    "coffer/internal/v1/tenant.proto",
];

/// Google's messages in the details of errors. No code is generated for these files, and Coffer's files must not import them:
/// most languages get the same messages from a package, and refuse a second definition.
const ERROR_FILES: [&str; 2] = ["google/rpc/status.proto", "google/rpc/error_details.proto"];

const PACKAGES: [&str; 2] = ["coffer.v1", "coffer.internal.v1"];

/// Messages that can't be printed by accident.
const SECRETS: [&str; 10] = [
    ".coffer.internal.v1.ArchivedWrap",
    ".coffer.internal.v1.ConversionSecret",
    ".coffer.internal.v1.ErasedTenant",
    ".coffer.internal.v1.TenantPolicyRecord",
    ".coffer.internal.v1.CopyRecord",
    ".coffer.internal.v1.TenantRecord",
    ".coffer.internal.v1.ImageHead",
    ".coffer.internal.v1.UserRecord",
    ".coffer.internal.v1.ScramKeys",
    ".coffer.internal.v1.AccessRecord",
];

/// Messages that are also stored and printed as JSON.
const JSON: [&str; 4] =
    [".coffer.v1.KeyInventory", ".coffer.v1.InventoryKey", ".coffer.v1.KeyReplica", ".coffer.v1.KeyUse"];

/// Public messages that were added after release 0.2.0. They can gain fields without breaking the driver's users.
const NON_EXHAUSTIVE: [&str; 44] = [
    ".coffer.v1.AttestKeyPlaceRequest",
    ".coffer.v1.Attestation",
    ".coffer.v1.BackgroundJob",
    ".coffer.v1.ChangeTenantRequest",
    ".coffer.v1.CheckRetirementRequest",
    ".coffer.v1.CheckRetirementResponse",
    ".coffer.v1.ConfirmTimeRequest",
    ".coffer.v1.ConfirmTimeResponse",
    ".coffer.v1.DescribeMembersRequest",
    ".coffer.v1.DescribeMembersResponse",
    ".coffer.v1.DescribeTenantsRequest",
    ".coffer.v1.DescribeTenantsResponse",
    ".coffer.v1.EraseTenantRequest",
    ".coffer.v1.ErasureReceipt",
    ".coffer.v1.ExportPiece",
    ".coffer.v1.FinishUpgradeRequest",
    ".coffer.v1.FinishUpgradeResponse",
    ".coffer.v1.KeyPlace",
    ".coffer.v1.KeyPlaceKind",
    ".coffer.v1.ListJobsRequest",
    ".coffer.v1.ListJobsResponse",
    ".coffer.v1.ListKeyPlacesResponse",
    ".coffer.v1.MatchDatabasesRequest",
    ".coffer.v1.MatchDatabasesResponse",
    ".coffer.v1.MemberCleanup",
    ".coffer.v1.MemberDetails",
    ".coffer.v1.NamedTenant",
    ".coffer.v1.RehearseTakeoverRequest",
    ".coffer.v1.RehearseTakeoverResponse",
    ".coffer.v1.RestoreTenantRequest",
    ".coffer.v1.SetMemberAddressesRequest",
    ".coffer.v1.SetMemberAddressesResponse",
    ".coffer.v1.SetMemberTagsRequest",
    ".coffer.v1.SetMemberTagsResponse",
    ".coffer.v1.SwitchOverRequest",
    ".coffer.v1.SwitchOverResponse",
    ".coffer.v1.TakeoverCheck",
    ".coffer.v1.TenantCleanup",
    ".coffer.v1.TenantDetails",
    ".coffer.v1.TenantErasure",
    ".coffer.v1.TenantMemberUsage",
    ".coffer.v1.TenantRestore",
    ".coffer.v1.TenantRule",
    ".coffer.v1.TenantUsage",
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proto");
    let descriptors = protox::compile(FILES, ["proto"])?;
    let out = PathBuf::from(env::var("OUT_DIR")?);
    // Reflection serves the public contracts only.
    let public = protox::compile(&FILES[..8], ["proto"])?;
    fs::write(out.join("public.bin"), prost::Message::encode_to_vec(&public))?;
    let errors = protox::compile(ERROR_FILES, ["proto"])?;
    fs::write(out.join("errors.bin"), prost::Message::encode_to_vec(&errors))?;
    let mut builder = tonic_prost_build::configure().bytes(".").skip_debug(SECRETS);
    for message in JSON {
        builder = builder
            .message_attribute(message, "#[derive(serde::Serialize, serde::Deserialize)] #[serde(default)]");
    }
    for message in NON_EXHAUSTIVE {
        builder = builder.type_attribute(message, "#[non_exhaustive]");
    }
    builder.compile_fds(descriptors)?;
    for package in PACKAGES {
        let path = out.join(format!("{package}.rs"));
        fs::write(&path, without_async_trait(&fs::read_to_string(&path)?)?)?;
    }
    Ok(())
}

/// Makes the servers' traits return `impl Future`, so that they are implemented with plain `async fn`.
///
/// `#[async_trait]` adds bounds on lifetimes, under which rustc caches no proof of `Send`: it walks all of a member's
/// types again for each method, which took a minute in every build and every lint.
fn without_async_trait(code: &str) -> Result<String, &'static str> {
    const METHOD: &str = "\n        async fn ";
    const CHANGED: &str = "tonic declares the methods of servers in another way: adapt `without_async_trait`";
    let code = code.replace("    #[async_trait]\n", "");
    let mut parts = code.split(METHOD);
    let mut changed = parts.next().ok_or(CHANGED)?.to_owned();
    for part in parts {
        let (declaration, rest) = part.split_once(';').ok_or(CHANGED)?;
        let (head, output) = declaration.split_once(") -> ").ok_or(CHANGED)?;
        write!(changed, "\n        fn {head}) -> impl Future<Output = {output}> + Send;{rest}")
            .map_err(|_| CHANGED)?;
    }
    Ok(changed)
}
