"""Runs one key service for a test: serve.py SERVICE DIRECTORY

Each line of the input is [METHOD, ARGUMENT] in JSON, and gets a line with the result. It ends with its input.
"""

import importlib
import json
import os
import sys
import traceback
from pathlib import Path

SERVICES = {
    "vault": ("vault_recorded", "RecordedVault"),
    "real-vault": ("vault_real", "RealVault"),
    "google": ("google_kms", "CloudKms"),
    "azure": ("azure_vault", "KeyVault"),
    "kmip": ("kmip_server", "Kmip"),
}


def main():
    module, name = SERVICES[sys.argv[1]]
    service = getattr(importlib.import_module(module), name)(Path(sys.argv[2]))
    try:
        for line in sys.stdin:
            method, argument = json.loads(line)
            print(json.dumps(getattr(service, method)(argument)), flush=True)
    except Exception:
        traceback.print_exc()
    finally:
        service.stop()
        # Threads may still serve connections.
        os._exit(0)


if __name__ == "__main__":
    main()
