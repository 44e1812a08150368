"""Starts real programs from the Helm chart and the Compose file, without a container engine.

Needs Coffer's programs, helm, kubectl, kube-apiserver, etcd and openssl on PATH, and a network namespace
and a mount namespace of its own, which `make containers` gives it.
"""

import contextlib
import os
import re
import socket
import tempfile
from pathlib import Path

import yaml

import chart
from kubelet import moved
from processes import run, start, until

CONFIG = Path(__file__).parents[3] / "config"
HOSTS = {number: f"127.77.0.{number}" for number in (1, 2, 3)}


def compose(folder):
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = str(free.getsockname()[1])
    text = (
        moved((CONFIG / "compose.yaml").read_text(), folder, "127.0.0.1")
        .replace("$$", "$")
        .replace("8443", port)
    )
    services = yaml.safe_load(
        re.sub(r"member-(\d):27101", lambda member: HOSTS[int(member[1])] + ":27101", text)
    )["services"]
    commands = {
        name: service.get("entrypoint", ["cofferd"]) + service["command"]
        for name, service in services.items()
    }
    member = {name: value for name, value in services["member-1"]["environment"].items() if value}
    options = {
        "cwd": folder,
        "env": {"PATH": os.environ["PATH"], "COFFER_LOG__LEVEL": "error", "RUST_LOG": "error"},
    }
    # The second time, everything exists.
    for _ in range(2):
        with contextlib.ExitStack() as stack:
            run(*commands["setup"], **options)
            for name in ("member-1", "member-2", "member-3", "admin"):
                start(stack, commands[name], **options)
            until(f"https://localhost:{port}/health", verify=member["COFFER_CA_FILE"])
            assert "CN=coffer-admin" in run("coffer", "user", "list", env=options["env"] | member)


for check in (chart.with_own_certificates, chart.with_cert_manager, compose):
    with tempfile.TemporaryDirectory() as directory:
        check(Path(directory))
    print(f"{check.__name__}: three members have served")
