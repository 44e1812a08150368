"""Starts real programs from the Helm chart and the Compose file, without a container engine.

Each container is a directory with a loopback address of its own. Needs helm, and Coffer's programs on PATH.
"""

import contextlib
import os
import re
import shutil
import socket
import subprocess
import tempfile
import time
import uuid
from collections.abc import Iterable
from pathlib import Path

import requests
import yaml

CONFIG = Path(__file__).parents[3] / "config"
HOSTS = {number: f"127.77.0.{number}" for number in (1, 2, 3)}
WEB = requests.Session()
WEB.trust_env = False


def run(*command, **options):
    return subprocess.run(command, check=True, text=True, stdout=subprocess.PIPE, **options).stdout.strip()


def start(stack, command, **options):
    process = stack.enter_context(subprocess.Popen(command, **options))
    stack.callback(process.kill)
    return process


def until(url, status=200, text="", **options):
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        with contextlib.suppress(requests.ConnectionError):
            reply = WEB.get(url, timeout=5, **options)
            if reply.status_code == status and re.search(text, reply.text):
                return
        time.sleep(0.1)
    raise TimeoutError(f"{url}: {status} {text}")


def moved(text, root, host):
    return re.sub(r"(/etc|/var/lib)/coffer", lambda path: f"{root}{path[0]}", text).replace("0.0.0.0", host)


def pod(folder, number, objects):
    """Lays out the volumes of a pod, and returns its command."""
    name, host = f"orders-{number - 1}", HOSTS[number]
    (container,) = objects["StatefulSet"]["spec"]["template"]["spec"]["containers"]
    mounts = {
        mount["name"]: Path(moved(mount["mountPath"], folder / name, host))
        for mount in container["volumeMounts"]
    }
    for volume in ("data", "config", "trust"):
        mounts[volume].mkdir(parents=True)
    for file, text in objects["ConfigMap"]["data"].items():
        (mounts["config"] / file).write_text(moved(text, folder / name, host))
    run(
        "coffer",
        "certs",
        "create-member",
        str(number),
        f"{name}.orders.default.svc.cluster.local",
        cwd=folder,
    )
    shutil.copy(folder / f"certs/member-{number}.pem", mounts["certificates"])
    for file in ("ca.pem", "crl.pem"):
        shutil.copy(folder / "certs" / file, mounts["trust"])
    # In place of the cluster's DNS.
    routes = ", ".join(f'{peer} = "{address}:27101"' for peer, address in HOSTS.items() if peer != number)
    arguments = [
        moved(argument.replace("$(POD)", name), folder / name, host) for argument in container["args"]
    ]
    return ["cofferd", *arguments, f"--set=cluster.routes={{{routes}}}"]


def helm(folder):
    kms, cluster = ["coffer", "dev-kms", "--dir", folder / "kms"], str(uuid.uuid4())
    key = run(*kms, "create", "--region", "eu-central-1")
    run("coffer", "certs", "create-ca", cluster, cwd=folder)
    options = {
        "encryption.provider": "local",
        "encryption.local_dir": str(folder / "kms"),
        "log.level": "error",
    }
    role = "arn:aws:iam::111122223333:role/members"
    values = {
        "image": "coffer",
        "clusterId": cluster,
        "key": {"arn": key},
        "options": options,
        "serviceAccount": {"roleArn": role},
    }
    (folder / "values.yaml").write_text(yaml.safe_dump(values))
    chart = [CONFIG / "helm/coffer", "--values", folder / "values.yaml"]
    run("helm", "lint", "--strict", *chart)
    objects = {
        one["kind"]: one
        for one in yaml.safe_load_all(run("helm", "template", "orders", *chart, "--namespace=default"))
    }
    assert objects["ServiceAccount"]["metadata"]["annotations"] == {"eks.amazonaws.com/role-arn": role}
    template = objects["StatefulSet"]["spec"]["template"]
    assert objects["PodDisruptionBudget"]["spec"]["selector"]["matchLabels"] == template["metadata"]["labels"]
    (container,) = template["spec"]["containers"]
    ports = {port["name"]: port["containerPort"] for port in container["ports"]}

    # Otherwise the first pod would wait for a majority that can't be started or found.
    assert objects["StatefulSet"]["spec"]["podManagementPolicy"] == "Parallel"
    assert objects["Service"]["spec"]["publishNotReadyAddresses"]

    def probe(kind: str, status: int, text: str = "", numbers: Iterable[int] = HOSTS) -> None:
        request = container[f"{kind}Probe"]["httpGet"]
        for host in (HOSTS[number] for number in numbers):
            until(f"http://{host}:{ports[request['port']]}{request['path']}", status, text)

    commands = {number: pod(folder, number, objects) for number in HOSTS}
    for is_revoked in (False, True):
        with contextlib.ExitStack() as stack:
            run(*kms, "disable" if is_revoked else "enable", key)
            members = {number: start(stack, command) for number, command in commands.items()}
            if is_revoked:
                probe("readiness", 503, "sealed")
                probe("liveness", 200)
                run(*kms, "enable", key)
            probe("readiness", 200)
            for host in HOSTS.values():
                until(f"http://{host}:{ports['metrics']}/metrics", text=r"\ncoffer_raft_applied_index [1-9]")
            # A rolling restart, in the order of a StatefulSet.
            for number in reversed(HOSTS):
                members[number].terminate()
                members[number].wait()
                members[number] = start(stack, commands[number])
                probe("readiness", 200)
            members[2].kill()
            members[3].kill()
            probe("readiness", 503, "no majority", [1])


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


for check in (helm, compose):
    with tempfile.TemporaryDirectory() as directory:
        check(Path(directory))
    print(f"{check.__name__}: three members have served")
