"""Running programs, and waiting for what they serve."""

import contextlib
import re
import subprocess
import time

import requests

WEB = requests.Session()
WEB.trust_env = False


def run(*command, **options):
    return subprocess.run(command, check=True, text=True, stdout=subprocess.PIPE, **options).stdout.strip()


def start(stack, command, **options):
    process = stack.enter_context(subprocess.Popen(command, **options))
    stack.callback(process.kill)
    return process


def until(url, status=200, text="", **options):
    deadline = time.monotonic() + 120
    while time.monotonic() < deadline:
        # Also a CA's file that the server has not written yet.
        with contextlib.suppress(OSError):
            reply = WEB.get(url, timeout=5, **options)
            if reply.status_code == status and re.search(text, reply.text):
                return
        time.sleep(0.1)
    raise TimeoutError(f"{url}: {status} {text}")
