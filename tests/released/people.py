#!/usr/bin/env python3
"""`people.py ADMIN_URL` prints the users, and a node history of several pages."""

import json
import sys

from records import Api

if __name__ == "__main__":
    api = Api(sys.argv[1], "1.115")
    rows = api.ask("GET", "/v1/nodes/sim-00003/history?detail=True")["history"]
    for row in rows:
        del row["links"]
    json.dump({"users": api.ask("GET", "/admin/v1/users"), "history": rows}, sys.stdout, indent=1, sort_keys=True)
