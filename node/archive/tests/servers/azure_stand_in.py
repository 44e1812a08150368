"""A stand-in for Azure Blob Storage, after its REST reference and its pages on versions and immutability."""

import base64
import email.utils
import hashlib
import time
import urllib.parse
from collections.abc import Sequence
from typing import Any
from xml.sax.saxutils import escape

from azure_vault import KeyVault
from store import BUCKET, PREFIX
from versioned import Refusal, Request, Response, StandIn, Version, format_time

# The only account that Azurite has by default.
ACCOUNT = "devstoreaccount1"
URL = f"https://{ACCOUNT}.blob.core.windows.net/{BUCKET}/{PREFIX}"
RESOURCE = "https://storage.azure.com"
POLICY = "33333333-3333-3333-3333-333333333333"
FAULTS = {
    "throttled": (503, "ServerBusy"),
    "down": (500, "OperationTimedOut"),
    "denied": (403, "AuthorizationPermissionMismatch"),
}


def document(text: str) -> bytes:
    return f'\ufeff<?xml version="1.0" encoding="utf-8"?>{text}'.encode()


def refusal(status: int, code: str) -> Refusal:
    body = document(f"<Error><Code>{code}</Code><Message>It is {code}.\nRequestId:1</Message></Error>")
    return Refusal((status, {"x-ms-error-code": code}, body))


def version_id(version: Version) -> str:
    """A time with seven decimal places."""
    return format_time(version.created).replace("Z", "0Z")


def policy_headers(version: Version) -> dict[str, str]:
    if not version.locked_until:
        return {}
    return {
        "x-ms-immutability-policy-until-date": email.utils.formatdate(version.locked_until, usegmt=True),
        "x-ms-immutability-policy-mode": version.lock_mode.lower() or "unlocked",
    }


class Entra(KeyVault):
    """Issues tokens only for storage accounts."""

    def log_in(self, request: Any) -> dict[str, Any]:
        assert request.fields["scope"] == f"{RESOURCE}/.default", request.fields["scope"]
        return super().log_in(request)


class BlobStorage(StandIn):
    url = URL

    # The kinds of requests that can lock a policy. Other requests leave the policy unlocked.
    locking_requests: Sequence[str] = ("upload", "immutabilityPolicies")
    # Whether the account has a hierarchical namespace, whose folders outlast their blobs.
    has_hierarchy = False

    def start(self) -> None:
        self.folders: set[str] = set()
        self.logins = Entra(self.folder)
        self.options = self.logins.options("")
        self.options["azure"]["storage_endpoint"] = self.listen_with(self.logins.issuer.certificate("store"))

    def forget_tokens(self, _: None) -> None:
        self.logins.forget_tokens("")

    def handle(self, request: Request) -> Response:
        if not self.logins.is_logged_in(request):
            raise refusal(401, "InvalidAuthenticationInfo")
        if request.headers.get("x-ms-version", "") < "2020-06-12":
            raise refusal(400, "InvalidHeaderValue")
        if self.fault in FAULTS:
            raise refusal(*FAULTS[self.fault])
        container, _, key = urllib.parse.unquote(request.path).removeprefix(f"/{ACCOUNT}/").partition("/")
        if request.query == {"restype": "service", "comp": "properties"}:
            return self.get_service_properties()
        if container != BUCKET:
            raise refusal(404, "ContainerNotFound")
        if not key:
            return self.list_blobs(request)
        if key in self.folders:
            return self.handle_folder(key, request)
        if request.method == "PUT" and "comp" not in request.query:
            return self.put(key, request)
        if wanted := request.query.get("versionid"):
            found = [one for one in self.objects.get(key, []) if one.has_id and version_id(one) == wanted]
            version = found[0] if found else None
        else:
            version = self.current(key)
        if not version:
            raise refusal(404, "BlobNotFound")
        if request.method == "PUT":
            self.set_policy(version, request, request.query["comp"])
            return 200, policy_headers(version), b""
        return (
            self.delete(key, version, request) if request.method == "DELETE" else self.get(version, request)
        )

    def get_service_properties(self) -> Response:
        if not self.may_read_settings:
            raise refusal(*FAULTS["denied"])
        days = self.soft_delete_days
        policy = f"<Enabled>true</Enabled><Days>{days}</Days>" if days else "<Enabled>false</Enabled>"
        properties = f"<Cors /><DeleteRetentionPolicy>{policy}</DeleteRetentionPolicy>"
        return 200, {}, document(f"<StorageServiceProperties>{properties}</StorageServiceProperties>")

    def put(self, key: str, request: Request) -> Response:
        headers = request.headers
        if headers["x-ms-blob-type"] != "BlockBlob" or "content-length" not in headers:
            raise refusal(400, "MissingRequiredHeader")
        if base64.b64decode(headers["content-md5"]) != hashlib.md5(request.body).digest():
            raise refusal(400, "Md5Mismatch")
        if headers["if-none-match"] == "*" and self.current(key):
            raise refusal(409, "BlobAlreadyExists")
        version = self.add(key, request.body)
        self.set_policy(version, request, "upload")
        if self.has_hierarchy:
            self.folders.update(key[:at] for at, character in enumerate(key) if character == "/")
        return 201, {}, b""

    def set_policy(self, version: Version, request: Request, kind: str) -> None:
        if until := request.headers["x-ms-immutability-policy-until-date"]:
            mode = request.headers["x-ms-immutability-policy-mode"]
            version.lock_mode = mode if kind in self.locking_requests else "Unlocked"
            version.locked_until = email.utils.parsedate_to_datetime(until).timestamp()
            assert until == email.utils.formatdate(version.locked_until, usegmt=True), until

    def handle_folder(self, key: str, request: Request) -> Response:
        if request.method != "DELETE":
            return 200, {"x-ms-resource-type": "directory"}, b""
        if self.entries({"prefix": f"{key}/"}, with_versions=False):
            raise refusal(409, "DirectoryIsNotEmpty")
        self.folders.remove(key)
        return 202, {}, b""

    def entries(self, query: dict[str, str], with_versions: bool) -> list[tuple[str, Version | None]]:
        """Adds the empty folders of a hierarchical namespace."""
        entries = super().entries(query, with_versions)
        prefix = query.get("prefix", "")
        for folder in self.folders:
            is_child = folder.startswith(prefix) and "/" not in folder.removeprefix(prefix)
            if is_child and (f"{folder}/", None) not in entries:
                entries.append((f"{folder}/", None))
        return sorted(entries, key=lambda entry: entry[0])

    def get(self, version: Version, request: Request) -> Response:
        if request.method == "GET" and version.tier == "Archive":
            raise refusal(409, "BlobArchived")
        return 200, policy_headers(version), version.data

    def delete(self, key: str, version: Version, request: Request) -> Response:
        if "versionid" in request.query:
            if version.is_current:
                raise refusal(403, "OperationNotAllowedOnRootBlob")
            if version.locked_until > time.time():
                raise refusal(409, "BlobImmutableDueToPolicy")
            self.remove(key, version)
        elif self.snapshots.get(key) and request.headers["x-ms-delete-snapshots"] != "include":
            raise refusal(409, "SnapshotsPresent")
        else:
            self.snapshots.pop(key, None)
            self.retire(key)
        return 202, {}, b""

    def listed(self, key: str, version: Version | None, with_versions: bool) -> str:
        name = f"<Name>{escape(key)}</Name>"
        if not version:
            return f"<BlobPrefix>{name}</BlobPrefix>"
        if with_versions and version.has_id:
            name += f"<VersionId>{version_id(version)}</VersionId>"
            name += "<IsCurrentVersion>true</IsCurrentVersion>" if version.is_current else ""
        properties = (
            f"<Etag>0x8D{version.number:X}</Etag><Content-Length>{len(version.data)}</Content-Length>"
            f"<Content-Encoding /><AccessTier>{version.tier or 'Hot'}</AccessTier>"
        )
        properties += "<ResourceType>file</ResourceType>" if self.has_hierarchy else ""
        rule = f"or-{POLICY}_44444444-4444-4444-4444-444444444444"
        state = (
            f"<OrMetadata><{rule}>complete</{rule}></OrMetadata>" if self.is_replicated else "<OrMetadata />"
        )
        return f"<Blob>{name}<Properties>{properties}</Properties>{state}</Blob>"

    def list_blobs(self, request: Request) -> Response:
        with_versions = request.query.get("include") == "versions"
        page, token = self.page(self.entries(request.query, with_versions), request.query.get("marker", ""))
        blobs = "".join(self.listed(key, version, with_versions) for key, version in page)
        listing = f"<Blobs>{blobs}</Blobs><NextMarker>{token}</NextMarker>"
        return (
            200,
            {},
            document(f'<EnumerationResults ContainerName="{BUCKET}">{listing}</EnumerationResults>'),
        )

    def hide(self, part: str) -> None:
        """Azure deletes a blob only together with its snapshots."""
        for key in self.keys_with(part):
            self.snapshots.pop(key, None)
        super().hide(part)

    def duplicate(self, part: str) -> None:
        super().duplicate(part)
        for key in self.keys_with(part):
            self.snapshots.setdefault(key, []).append(self.current(key).data)
