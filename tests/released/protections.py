#!/usr/bin/env python3
"""`protections.py ADMIN_URL` prints the protections of each simulated machine."""

import json
import sys

from records import Api

if __name__ == "__main__":
    api = Api(sys.argv[1], "1.115")
    by_node = {}
    for name in (f"sim-{number:05}" for number in range(8)):
        protections = api.ask("GET", f"/admin/v1/nodes/{name}")["protections"]
        # Neither the advice nor the protection that a restore adds is part of the released data.
        for protection in protections:
            del protection["help"]
        by_node[name] = [protection for protection in protections if protection["kind"] != "restore"]
    json.dump(by_node, sys.stdout, indent=1, sort_keys=True)
