"""Runs Google's and Microsoft's Python SDKs against the stand-ins, and prints the forms of their requests.

The output is `sdk_requests.json`. The SDKs make the same calls as Coffer, and must understand every answer.
"""

import json
import os
import socket
import tempfile
from pathlib import Path

import azure_vault
import google_kms

SECRET, CONTEXT = bytes(range(32)), b"context"


def stay_on_this_machine():
    """Whatever else an SDK looks up, such as a metadata address, fails here."""
    resolve = socket.getaddrinfo

    def only_loopback(host, *arguments, **options):
        if host != "127.0.0.1":
            raise socket.gaierror(f"{host} is not this machine")
        return resolve(host, *arguments, **options)

    socket.getaddrinfo = only_loopback
    os.environ["NO_PROXY"] = os.environ["no_proxy"] = "*"


def error_of(call, *arguments):
    try:
        call(*arguments)
    except Exception as error:
        return error
    raise AssertionError(f"{call} did not fail")


def google(server):
    os.environ["GCE_METADATA_HOST"] = server.plain_url.removeprefix("http://")
    # They read that variable when they are imported.
    from google.auth import compute_engine, identity_pool
    from google.cloud import kms

    federated = identity_pool.Credentials(
        audience=f"//iam.googleapis.com/{google_kms.PROVIDER}",
        subject_token_type="urn:ietf:params:oauth:token-type:jwt",
        token_url=f"{server.url}/v1/token",
        credential_source={"file": server.token_file},
        service_account_impersonation_url=f"{server.url}/v1/projects/-/serviceAccounts/{google_kms.ACCOUNT}:generateAccessToken",
        scopes=["https://www.googleapis.com/auth/cloud-platform"],
    )
    name = server.new_key("")

    def with_checksums(field, data):
        sums = {f"{field}_crc32c": data, "additional_authenticated_data_crc32c": CONTEXT}
        sums = {key: int(google_kms.crc32c(value)) for key, value in sums.items()}
        return {"name": name, field: data, "additional_authenticated_data": CONTEXT, **sums}

    for credentials in [compute_engine.Credentials(universe_domain="googleapis.com"), federated]:
        client = kms.KeyManagementServiceClient(
            credentials=credentials, transport="rest", client_options={"api_endpoint": server.url}
        )
        wrapped = client.encrypt(with_checksums("plaintext", SECRET))
        assert wrapped.verified_plaintext_crc32c and wrapped.verified_additional_authenticated_data_crc32c
        assert client.decrypt(with_checksums("ciphertext", wrapped.ciphertext)).plaintext == SECRET
        key = client.get_crypto_key({"name": name})
        assert (key.purpose.name, key.primary.state.name, key.primary.name) == (
            "ENCRYPT_DECRYPT",
            "ENABLED",
            wrapped.name,
        )
    enabled = {"parent": name, "page_size": 1, "filter": "state=ENABLED"}
    assert len(list(client.list_crypto_key_versions(enabled))) == 1
    server.disable(name)
    assert not list(client.list_crypto_key_versions(enabled))
    assert "DISABLED" in error_of(client.encrypt, with_checksums("plaintext", SECRET)).message
    server.disable_api(name)
    assert "SERVICE_DISABLED" in str(error_of(client.get_crypto_key, {"name": name}).details)


def azure(server):
    os.environ["AZURE_POD_IDENTITY_AUTHORITY_HOST"] = server.plain_url
    from azure.identity import ManagedIdentityCredential, WorkloadIdentityCredential
    from azure.keyvault.keys import KeyClient
    from azure.keyvault.keys.crypto import CryptographyClient

    workload = WorkloadIdentityCredential(
        tenant_id=azure_vault.TENANT,
        client_id=azure_vault.CLIENT,
        token_file_path=server.token_file,
        authority=server.url,
    )
    name, options = server.new_key(""), {"api_version": "7.4", "verify_challenge_resource": False}
    short = name.rsplit("/", 1)[1]
    for credential in [ManagedIdentityCredential(client_id=azure_vault.CLIENT), workload]:
        keys = KeyClient(server.url, credential, **options)
        key = keys.get_key(short)
        assert key.key_type == "RSA" and key.properties.enabled and "wrapKey" in key.key_operations
        client = CryptographyClient(
            f"{server.url}/keys/{short}/{key.properties.version}", credential, **options
        )
        # Else it fetches the public half, to wrap and verify by itself.
        client._initialized = True
        wrapped = client.wrap_key("RSA-OAEP-256", SECRET).encrypted_key
        assert client.unwrap_key("RSA-OAEP-256", wrapped).key == SECRET
        signature = client.sign("PS256", SECRET).signature
        assert client.verify("PS256", SECRET, signature).is_valid
        assert not client.verify("PS256", SECRET[::-1], signature).is_valid
    server.disable(name)
    assert [version.enabled for version in keys.list_properties_of_key_versions(short)] == [False]
    assert error_of(keys.get_key, short).error.innererror["code"] == "KeyDisabled"
    server.delete(name)
    assert error_of(keys.get_key, short).error.code == "KeyNotFound"


def main():
    stay_on_this_machine()
    requests = {}
    for run, service in [(azure, azure_vault.KeyVault), (google, google_kms.CloudKms)]:
        with tempfile.TemporaryDirectory() as folder:
            server = service(Path(folder))
            server.issue_long_tokens("")
            os.environ["REQUESTS_CA_BUNDLE"] = server.issuer.ca
            run(server)
            # Google's SDK also asks for the address of its account, which Coffer doesn't need.
            requests[run.__name__] = [form for form in server.requests("") if not form.endswith("recursive")]
    print(json.dumps(requests, indent=2))


if __name__ == "__main__":
    main()
