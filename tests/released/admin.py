#!/usr/bin/env python3
"""`admin.py ADMIN_URL` prints what only the admin API shows: racks, holds and rollouts."""

import json
import sys
from typing import Any

from records import Api


def get(path: str) -> Any:
    return Api(sys.argv[1]).ask("GET", f"/admin/v1/{path}")


if __name__ == "__main__":
    names = [f"sim-{number:05}" for number in range(8)]
    shown = {
        "racks": {name: get(f"nodes/{name}")["rack"] for name in names},
        "hold": get("corrections")["hold"],
        "held": get("nodes/sim-00006")["held"],
        "rollouts": get("rollouts")["rollouts"],
    }
    json.dump(shown, sys.stdout, indent=1, sort_keys=True)
