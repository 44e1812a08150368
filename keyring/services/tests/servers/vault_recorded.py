"""Vault's transit engine and JWT login, with the errors that `vault_real.py` has recorded."""

import json
import os
import time
from base64 import b64decode, b64encode
from pathlib import Path

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from credentials import is_expired, replace
from stand_in import Refusal, StandIn, Version, fault

ANSWERS = json.loads(Path(__file__).with_name("vault_answers.json").read_text())


def refuse_if(condition, answer):
    if condition:
        raise Refusal(*ANSWERS[answer])


class RecordedVault(StandIn):
    namespace = None

    def options(self, login):
        options = {"servers": [self.url], "ca": self.issuer.ca, "login": login or "jwt", "role": "coffer"}
        file = replace(self.folder / "agent", self.issue(3600).encode()) if login else self.token_file
        return {"vault": {**options, "token_file": file}}

    def name(self, key):
        return f"vault://127.0.0.1:{self.port}/transit/{key}"

    def new_version(self, key):
        return {len(key.versions) + 1: Version(AESGCM(os.urandom(32)))}

    def require_namespace(self, namespace):
        self.namespace = namespace

    other_signer = fault("other signer")
    disable_login = fault("no login")
    stop_kubernetes = fault("no kubernetes")
    disable_entity = fault("no entity")
    require_claim = fault("no claim")
    unmount = fault("unmounted")
    seal = fault("sealed")

    def handle(self, request):
        refuse_if("sealed" in self.faults, "sealed")
        refuse_if(request.headers.get("x-vault-namespace") != self.namespace, "no login")
        if request.path == "/v1/auth/jwt/login":
            refuse_if("no login" in self.faults, "no login")
            refuse_if("role" not in request.fields, "empty login")
            refuse_if("no kubernetes" in self.faults, "no kubernetes")
            for name in ["no role", "other signer", "other subject", "no entity", "no claim"]:
                refuse_if(name in self.faults, name)
            refuse_if(request.fields["role"] != "coffer", "no role")
            refuse_if(is_expired(request.fields["jwt"]), "expired login")
            return {"auth": {"client_token": self.issue(), "lease_duration": self.token_life}}
        refuse_if(not self.is_logged_in(request), "unknown token")
        refuse_if("no entity" in self.faults, "token of no entity")
        if request.path == "/v1/auth/token/lookup-self":
            return {"data": {}}
        for name in ["throttled", "revoked", "unmounted"]:
            refuse_if(name in self.faults, name)
        operation, name = request.path.removeprefix("/v1/transit/").split("/")
        key = self.keys.get(self.name(name))
        refuse_if(key is None, f"{operation} of no key")
        return {"data": getattr(self, f"do_{operation}")(key, request.fields)}

    def do_keys(self, key, _):
        kind = "rsa-2048" if key.kind == "rsa-2048" else "aes256-gcm96"
        times = dict.fromkeys(key.versions, int(time.time()))
        return {"type": kind, "derived": key.kind == "derived", "latest_version": key.newest(), "keys": times}

    def do_encrypt(self, key, fields):
        refuse_if(key.kind, key.kind)
        nonce, number = os.urandom(12), key.newest()
        plaintext, context = b64decode(fields["plaintext"]), b64decode(fields["associated_data"])
        sealed = nonce + key.versions[number].secret.encrypt(nonce, plaintext, context)
        return {"ciphertext": f"vault:v{number}:{b64encode(sealed).decode()}", "key_version": number}

    def do_decrypt(self, key, fields):
        refuse_if(not fields["ciphertext"].startswith("vault:v"), "no ciphertext")
        number, sealed = fields["ciphertext"].removeprefix("vault:v").split(":")
        version, sealed = key.versions[int(number)], b64decode(sealed)
        refuse_if(version.state != "ENABLED", "retired")
        try:
            plaintext = version.secret.decrypt(sealed[:12], sealed[12:], b64decode(fields["associated_data"]))
        except InvalidTag:
            raise Refusal(*ANSWERS["not authentic"]) from None
        return {"plaintext": b64encode(plaintext).decode()}
