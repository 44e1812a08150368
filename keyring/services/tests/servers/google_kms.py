"""A stand-in for Google Cloud KMS and its three ways to log in, after their REST references."""

import datetime
import os
from base64 import b64decode, b64encode

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from credentials import is_expired
from stand_in import Refusal, StandIn, Version, fault

PROVIDER = "projects/1/locations/global/workloadIdentityPools/pool/providers/cluster"
ACCOUNT = "coffer@shop.iam.gserviceaccount.com"
STATUSES = {"UNAUTHENTICATED": 401, "PERMISSION_DENIED": 403, "NOT_FOUND": 404, "RESOURCE_EXHAUSTED": 429}
# The status, the message and the reason of each fault.
FAULTS = {
    "throttled": ("RESOURCE_EXHAUSTED", "Quota exceeded.", "RATE_LIMIT_EXCEEDED"),
    "revoked": (
        "PERMISSION_DENIED",
        "Permission denied on the resource (or it may not exist).",
        "IAM_PERMISSION_DENIED",
    ),
    "no api": (
        "PERMISSION_DENIED",
        "The API has not been used in the project, or is disabled.",
        "SERVICE_DISABLED",
    ),
    "no billing": ("PERMISSION_DENIED", "This method requires billing to be enabled.", "BILLING_DISABLED"),
    "firewall": (
        "PERMISSION_DENIED",
        "Request is prohibited by organization's policy.",
        "SECURITY_POLICY_VIOLATED",
    ),
    "no manager": ("FAILED_PRECONDITION", "The external key manager can't be reached.", None),
}


def refusal(status, message, reason=None):
    code = STATUSES.get(status, 400)
    details = [{"@type": "type.googleapis.com/google.rpc.ErrorInfo", "reason": reason}] if reason else []
    return Refusal(code, {"error": {"code": code, "message": message, "status": status, "details": details}})


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return str(crc ^ 0xFFFFFFFF)


def checked(fields, name):
    data = b64decode(fields[name])
    if fields.get(f"{name}Crc32c") not in (None, crc32c(data)):
        raise refusal("INVALID_ARGUMENT", f"The checksum in field {name} did not match the data.")
    return data


def now(seconds=0):
    return (datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=seconds)).strftime(
        "%Y-%m-%dT%H:%M:%SZ"
    )


class CloudKms(StandIn):
    CONSTANTS = (
        "grant_type",
        "audience",
        "scope",
        "requested_token_type",
        "subject_token_type",
        "lifetime",
        "filter",
    )
    EXTRAS = ("$alt", "delegates")

    def options(self, login):
        options = {
            "endpoint": self.url,
            "sts_endpoint": self.url,
            "iam_endpoint": self.url,
            "ca": self.issuer.ca,
        }
        federated = {"identity_provider": PROVIDER, "token_file": self.token_file, "service_account": ACCOUNT}
        return {"google": {**options, "metadata_endpoint": self.plain_url, **({} if login else federated)}}

    def name(self, key):
        return f"projects/shop/locations/global/keyRings/databases/cryptoKeys/{key}"

    def new_version(self, key):
        return {len(key.versions) + 1: Version(AESGCM(os.urandom(32)))}

    def destroy(self, name):
        self.disable(name, "DESTROY_SCHEDULED")

    disable_api = fault("no api")
    disable_billing = fault("no billing")
    lose_external_manager = fault("no manager")
    corrupt = fault("corrupt")

    def handle(self, request):
        if request.path.startswith("/computeMetadata/") or request.path == "/v1/token":
            return self.log_in(request)
        if not self.is_logged_in(request):
            raise refusal("UNAUTHENTICATED", "Request had invalid authentication credentials.")
        if request.path == f"/v1/projects/-/serviceAccounts/{ACCOUNT}:generateAccessToken":
            if "no role" in self.faults:
                raise refusal("PERMISSION_DENIED", "Permission 'iam.serviceAccounts.getAccessToken' denied.")
            return {"accessToken": self.issue(), "expireTime": now(self.token_life)}
        for name in self.faults & FAULTS.keys():
            raise refusal(*FAULTS[name])
        name, _, operation = (
            request.path.removeprefix("/v1/").replace("/cryptoKeyVersions", ":list").partition(":")
        )
        if name not in self.keys:
            raise refusal("NOT_FOUND", f"CryptoKey {name} not found.")
        if self.keys[name].kind and operation.endswith("crypt"):
            raise refusal("FAILED_PRECONDITION", f"{name} has the purpose {self.keys[name].kind}.")
        return getattr(self, f"do_{operation or 'get'}")(name, self.keys[name], request)

    def log_in(self, request):
        if request.method == "GET":
            if request.headers.get("metadata-flavor") != "Google":
                raise Refusal(403, b"Missing the header Metadata-Flavor.")
            if not request.path.endswith("/token"):
                return {"email": "default", "scopes": []}
        elif is_expired(request.fields["subject_token"]):
            raise Refusal(
                400, {"error": "invalid_grant", "error_description": "ID Token is stale to sign-in."}
            )
        elif "other subject" in self.faults:
            words = "The given credential is rejected by the attribute condition."
            raise Refusal(400, {"error": "unauthorized_client", "error_description": words})
        return {"access_token": self.issue(), "expires_in": self.token_life, "token_type": "Bearer"}

    def describe(self, name, number):
        state = self.keys[name].versions[number].state
        return {"name": f"{name}/cryptoKeyVersions/{number}", "state": state, "createTime": now()}

    def enabled(self, name, number):
        version = self.describe(name, number)
        if version["state"] != "ENABLED":
            raise refusal(
                "FAILED_PRECONDITION",
                f"{version['name']} is not enabled, current state is: {version['state']}.",
            )
        return self.keys[name].versions[number].secret

    def with_checksum(self, field, data):
        return {
            field: b64encode(data).decode(),
            f"{field}Crc32c": crc32c(data + b"x" * ("corrupt" in self.faults)),
        }

    def do_get(self, name, key, _):
        return {
            "name": name,
            "purpose": key.kind or "ENCRYPT_DECRYPT",
            "primary": self.describe(name, key.newest()),
        }

    def do_list(self, name, key, request):
        wanted = request.query["filter"].removeprefix("state=")
        found = [
            self.describe(name, number) for number, version in key.versions.items() if version.state == wanted
        ]
        return {"cryptoKeyVersions": found, "totalSize": len(found)} if found else {}

    def do_encrypt(self, name, key, request):
        nonce, number, fields = os.urandom(12), key.newest(), request.fields
        plaintext, context = checked(fields, "plaintext"), checked(fields, "additionalAuthenticatedData")
        sealed = bytes([number]) + nonce + self.enabled(name, number).encrypt(nonce, plaintext, context)
        return {
            "name": self.describe(name, number)["name"],
            "verifiedPlaintextCrc32c": "plaintextCrc32c" in fields,
            "verifiedAdditionalAuthenticatedDataCrc32c": "additionalAuthenticatedDataCrc32c" in fields,
            **self.with_checksum("ciphertext", sealed),
        }

    def do_decrypt(self, name, _, request):
        sealed, context = (
            checked(request.fields, "ciphertext"),
            checked(request.fields, "additionalAuthenticatedData"),
        )
        try:
            return self.with_checksum(
                "plaintext", self.enabled(name, sealed[0]).decrypt(sealed[1:13], sealed[13:], context)
            )
        except (InvalidTag, KeyError):
            raise refusal("INVALID_ARGUMENT", "Decryption failed: the ciphertext is invalid.") from None
