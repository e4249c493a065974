"""Fetches each `image_info` on standard input with ironic-python-agent's code, and prints the CPU seconds.

It runs in the Python of `scripts/setup`. It writes to no disk: a raw image goes to /dev/null, and a qcow2 image to a
temporary file, as in the ramdisk. A wrong checksum ends it with an error.
"""

import json
import pathlib
import sys
import tempfile
import time
from typing import Any
from unittest import mock

from ironic_python_agent import config

config.populate_config()

from ironic_python_agent import disk_utils  # noqa: E402
from ironic_python_agent.extensions import standby  # noqa: E402


def fetch(info: dict[str, Any]) -> None:
    if info.get("stream_raw_images") and info.get("disk_format") == "raw":
        extension = standby.StandbyExtension()
        extension.partition_uuids = {}
        extension._stream_raw_image_onto_device(info, "/dev/null")
    else:
        with tempfile.TemporaryDirectory() as memory, mock.patch.object(tempfile, "tempdir", memory):
            standby._download_image(info)
            assert any(pathlib.Path(memory).iterdir())


def main() -> None:
    standby.CONF([])
    disk_utils.fix_gpt_partition = mock.Mock()
    disk_utils.block_uuid = mock.Mock()
    for line in sys.stdin:
        began = time.process_time()
        fetch(json.loads(line))
        print(time.process_time() - began, flush=True)


if __name__ == "__main__":
    main()
