"""The real Vault, from PATH. As a program, it prints the errors for `vault_answers.json`."""

import http.server
import json
import os
import socket
import ssl
import subprocess
import tempfile
import time
import urllib.error
import urllib.request
from pathlib import Path

from credentials import Issuer, replace
from service import TOKEN_LIFE, Service, listen

RIGHTS = {"transit/encrypt/*": "update", "transit/decrypt/*": "update", "transit/keys/*": "read"}
TOKENS = {"token_policies": ["coffer"], "token_type": "batch", "token_ttl": TOKEN_LIFE}
ROLE = {"role_type": "jwt", "user_claim": "sub", "bound_audiences": ["vault"], **TOKENS}
ACCOUNT = "system:serviceaccount:db:coffer"


class TokenReviews(http.server.BaseHTTPRequestHandler):
    """The one call that Vault makes to Kubernetes."""

    def do_POST(self):
        self.rfile.read(int(self.headers["content-length"]))
        user = {"username": ACCOUNT, "uid": "1"}
        self.send_response(201 if self.server.has_kubernetes else 503)
        self.end_headers()
        self.wfile.write(
            json.dumps({"status": {"authenticated": True, "user": user, "audiences": ["vault"]}}).encode()
        )

    def log_message(self, *_):
        pass


class RealVault(Service):
    def __init__(self, folder):
        super().__init__(folder)
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.inner_port = free.getsockname()[1]
        self.count, self.has_kubernetes, self.agent_token = 0, True, None
        self.address, certificate = f"https://127.0.0.1:{self.inner_port}", self.issuer.certificate("server")
        self.opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}),
            urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.issuer.ca)),
        )
        listener = {
            "address": f"127.0.0.1:{self.inner_port}",
            "tls_cert_file": certificate,
            "tls_key_file": certificate,
        }
        config = {
            "storage": {"inmem": {}},
            "listener": {"tcp": listener},
            "disable_mlock": True,
            "disable_clustering": True,
        }
        path = replace(folder / "vault.json", json.dumps(config).encode())
        with (folder / "vault.log").open("w") as log:
            self.process = subprocess.Popen(["vault", "server", "-config", path], stdout=log, stderr=log)
        self.wait_for(501)
        keys = self.call("sys/init", {"secret_shares": 1, "secret_threshold": 1}, token="")[1]
        self.root, self.share = keys["root_token"], keys["keys"][0]
        self.mend("")

    def wait_for(self, status):
        deadline = time.monotonic() + 120
        while self.process.poll() is None and time.monotonic() < deadline:
            try:
                if self.call("sys/health", token="")[0] == status:
                    return
            except OSError:
                pass
            time.sleep(0.05)
        raise RuntimeError((self.folder / "vault.log").read_text())

    def call(self, path, body=None, method=None, token=None):
        data = None if body is None else json.dumps(body).encode()
        headers = {"x-vault-token": self.root if token is None else token}
        try:
            answer = self.opener.open(
                urllib.request.Request(f"{self.address}/v1/{path}", data, headers, method=method)
            )
        except urllib.error.HTTPError as error:
            answer = error
        with answer:
            return answer.status, json.loads(answer.read() or "{}")

    def own(self, path, body=None, method=None):
        status, answer = self.call(path, body, method)
        assert status < 300, (path, answer)
        return answer

    def mend(self, _):
        self.own("sys/unseal", {"key": self.share})
        self.wait_for(200)
        self.own("sys/quotas/rate-limit/all", method="DELETE")
        # These fail if they exist.
        self.call("sys/mounts/transit", {"type": "transit"})
        for method in ["jwt", "cert", "kubernetes"]:
            self.call(f"sys/auth/{method}", {"type": method})
        self.own("auth/jwt/config", {"jwt_validation_pubkeys": [self.issuer.public_key()]})
        self.own("auth/jwt/role/coffer", {**ROLE, "bound_subject": "coffer", "bound_claims": {}})
        self.own("auth/cert/certs/coffer", {"certificate": Path(self.issuer.ca).read_text(), **TOKENS})
        policy = "".join(
            f'path "{path}" {{ capabilities = ["{right}"] }}\n' for path, right in RIGHTS.items()
        )
        self.own("sys/policies/acl/coffer", {"policy": policy})
        self.set_entities(is_disabled=False)
        super().mend(_)

    def options(self, login):
        options = {"servers": [self.url], "ca": self.issuer.ca, "login": login or "jwt", "role": "coffer"}
        match login:
            case "agent":
                self.agent_token = self.own("auth/token/create", {"policies": ["coffer"]})["auth"][
                    "client_token"
                ]
                options["token_file"] = replace(self.folder / "agent", self.agent_token.encode())
            case "cert":
                options["certificate"] = self.issuer.certificate("member")
            case "kubernetes":
                port = listen(lambda connection, address: TokenReviews(connection, address, self))
                self.own(
                    "auth/kubernetes/config",
                    {"kubernetes_host": f"http://127.0.0.1:{port}", "disable_local_ca_jwt": True},
                )
                pod = {"kubernetes.io": {"namespace": "db", "serviceaccount": {"name": "coffer", "uid": "1"}}}
                options["token_file"] = self.issuer.token_file(name="pod", sub=ACCOUNT, **pod)
            case _:
                options["token_file"] = self.token_file
        return {"vault": options}

    def shell(self, commands):
        own = {"VAULT_ADDR": self.address, "VAULT_CACERT": self.issuer.ca, "VAULT_TOKEN": self.root}
        environment = {**os.environ, **own, "SERVICE_ACCOUNT": "coffer", "NAMESPACE": "db"}
        subprocess.run(
            ["bash", "-euc", commands], env=environment, check=True, stdin=subprocess.DEVNULL, stdout=2
        )

    def new_key(self, kind):
        self.count += 1
        name = f"vault://127.0.0.1:{self.port}/transit/key-{self.count}"
        self.own(path(name), {"derived": True} if kind == "derived" else {"type": kind or "aes256-gcm96"})
        return name

    def recreate(self, name):
        self.own(path(name), {})

    def rotate(self, name):
        self.own(path(name) + "/rotate", {})

    def retire(self, name):
        self.own(
            path(name) + "/config", {"min_decryption_version": self.own(path(name))["data"]["latest_version"]}
        )

    def delete(self, name):
        self.own(path(name) + "/config", {"deletion_allowed": True})
        self.own(path(name), method="DELETE")

    def revoke(self, _):
        self.own("sys/policies/acl/coffer", method="DELETE")

    def delete_role(self, _):
        self.own("auth/jwt/role/coffer", method="DELETE")
        self.own("auth/cert/certs/coffer", method="DELETE")

    def other_subject(self, _):
        self.own("auth/jwt/role/coffer", {**ROLE, "bound_subject": "other"})

    def require_claim(self, _):
        self.own("auth/jwt/role/coffer", {**ROLE, "bound_claims": {"team": "payments"}})

    def disable_entity(self, _):
        self.set_entities(is_disabled=True)

    def set_entities(self, is_disabled):
        for entity in self.call("identity/entity/id?list=true")[1].get("data", {}).get("keys", []):
            self.own(f"identity/entity/id/{entity}", {"disabled": is_disabled})

    def other_signer(self, _):
        self.own("auth/jwt/config", {"jwt_validation_pubkeys": [Issuer(self.folder, "other").public_key()]})

    def disable_login(self, _):
        self.own("sys/auth/jwt", method="DELETE")

    def unmount(self, _):
        self.own("sys/mounts/transit", method="DELETE")

    def throttle(self, _):
        self.own("sys/quotas/rate-limit/all", {"rate": 1, "interval": "1h", "path": "transit/"})

    def seal(self, _):
        self.own("sys/seal", {})

    def forget_tokens(self, _):
        self.own("auth/token/revoke", {"token": self.agent_token})

    def stop_kubernetes(self, _):
        self.has_kubernetes = False

    def stop(self):
        self.process.kill()
        self.process.wait()


def path(name, operation="keys"):
    return f"transit/{operation}/{name.rsplit('/', 1)[1]}"


def record(vault):
    def log_in():
        return vault.call(
            "auth/jwt/login", {"role": "coffer", "jwt": Path(vault.token_file).read_text().strip()}, token=""
        )

    def use(operation, key, token=None, **fields):
        body = None if operation == "keys" else {"plaintext": "AA==", "associated_data": "AA==", **fields}
        return vault.call(path(key, operation), body, token=token or log_in()[1]["auth"]["client_token"])

    answers, key = {}, vault.new_key("")
    old = use("encrypt", key)[1]["data"]["ciphertext"]
    answers["not authentic"] = use("decrypt", key, ciphertext=old, associated_data="AQ==")
    answers["no ciphertext"] = use("decrypt", key, ciphertext="x")
    vault.options("agent")
    vault.forget_tokens("")
    answers["unknown token"] = use("encrypt", key, token=vault.agent_token)
    vault.rotate(key)
    vault.retire(key)
    answers["retired"] = use("decrypt", key, ciphertext=old)
    for operation in ["encrypt", "decrypt", "keys"]:
        answers[f"{operation} of no key"] = use(operation, "/none", ciphertext=old)
    for kind in ["rsa-2048", "derived"]:
        answers[kind] = use("encrypt", vault.new_key(kind))
    for name, action in {
        "revoked": vault.revoke,
        "throttled": vault.throttle,
        "unmounted": vault.unmount,
    }.items():
        action(key)
        # A quota lets the first one pass.
        use("encrypt", key)
        answers[name] = use("encrypt", key)
        vault.mend("")
    token = log_in()[1]["auth"]["client_token"]
    vault.disable_entity("")
    answers["token of no entity"] = vault.call("auth/token/lookup-self", token=token)
    vault.mend("")
    pod_token = Path(vault.options("kubernetes")["vault"]["token_file"]).read_text().strip()
    role = {"bound_service_account_names": "coffer", "bound_service_account_namespaces": "db"}
    vault.own("auth/kubernetes/role/coffer", role)
    vault.stop_kubernetes("")
    answers["no kubernetes"] = vault.call(
        "auth/kubernetes/login", {"role": "coffer", "jwt": pod_token}, token=""
    )
    answers["empty login"] = vault.call("auth/kubernetes/login", {}, token="")
    logins = {
        "no entity": vault.disable_entity,
        "no claim": vault.require_claim,
        "no role": vault.delete_role,
        "other subject": vault.other_subject,
        "other signer": vault.other_signer,
        "expired login": vault.expire_login,
        "no login": vault.disable_login,
        "sealed": vault.seal,
    }
    for name, action in logins.items():
        action(key)
        answers[name] = log_in()
        vault.mend("")
    return answers


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        vault = RealVault(Path(folder))
        try:
            rows = [f"  {json.dumps(name)}: {json.dumps(answer)}" for name, answer in record(vault).items()]
            print("{\n" + ",\n".join(rows) + "\n}")
        finally:
            vault.stop()
