#!/usr/bin/env python3
"""`former_projects.py ADMIN_URL` prints whose data a free machine holds, as the preview of a deployment says."""

import json
import re
import sys

from records import Api

NODE = "sim-00001"

if __name__ == "__main__":
    api = Api(sys.argv[1], "1.115")
    preview = api.ask("GET", f"/admin/v1/bulk/deploy?select={NODE}")
    json.dump({NODE: sorted(set(re.findall(r"team-[a-z]", json.dumps(preview))))}, sys.stdout)
