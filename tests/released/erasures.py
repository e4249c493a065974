#!/usr/bin/env python3
"""`erasures.py API_URL` prints the history of an erased node, which has the record of its erasure."""

import json
import sys

from records import Api

if __name__ == "__main__":
    rows = Api(sys.argv[1], "1.115").ask("GET", "/v1/nodes/sim-00005/history?detail=True")["history"]
    for row in rows:
        del row["links"]
    json.dump({"history": rows}, sys.stdout, indent=1, sort_keys=True)
