"""A driver for Cinder whose volumes are files that `tgtd` exports. That for LVM would need the device mapper."""

import pathlib
import secrets
import subprocess
import time
from typing import Any

from cinder.volume.driver import ISCSIDriver

# The export of a volume named `slow` takes longer than the timeout of baton (30 s), but not than that of Cinder (60 s).
SLOW_EXPORT_S = 35


def tgtadm(mode: str, operation: str, **options: object) -> None:
    words = [f"--{key.replace('_', '-')}={value}" for key, value in options.items()]
    subprocess.run(["tgtadm", "--lld=iscsi", f"--mode={mode}", f"--op={operation}", *words], check=True)


def number(volume: Any) -> int:
    return int(volume.id[:6], 16) + 1


class FileVolumes(ISCSIDriver):
    """Each connection has a target of its own, for one initiator and with a new password."""

    def check_for_setup_error(self) -> None:
        tgtadm("target", "show")

    def get_volume_stats(self, refresh: bool = False) -> dict[str, object]:
        room = {"total_capacity_gb": 100, "free_capacity_gb": 100, "reserved_percentage": 0}
        return {"volume_backend_name": "files", "storage_protocol": "iSCSI", **room}

    def create_volume(self, volume: Any) -> None:
        with pathlib.Path(volume.name).open("wb") as file:
            file.truncate(volume.size << 30)

    def create_export(self, *_: object) -> None:
        """Exports come and go with connections."""

    ensure_export = remove_export = create_export

    def initialize_connection(self, volume: Any, connector: dict[str, str]) -> dict[str, object]:
        if volume.display_name == "slow":
            time.sleep(SLOW_EXPORT_S)
        name, user, password = f"iqn.2010-10.org.openstack:{volume.name}", secrets.token_hex(8), secrets.token_hex(8)
        tid = number(volume)
        tgtadm("target", "new", tid=tid, targetname=name)
        tgtadm("logicalunit", "new", tid=tid, lun=1, backing_store=pathlib.Path(volume.name).resolve())
        tgtadm("account", "new", user=user, password=password)
        tgtadm("account", "bind", tid=tid, user=user)
        tgtadm("target", "bind", tid=tid, initiator_name=connector["initiator"])
        place = {"target_portal": f"127.0.0.1:{self.configuration.target_port}", "target_iqn": name, "target_lun": 1}
        login = {"auth_method": "CHAP", "auth_username": user, "auth_password": password}
        return {"driver_volume_type": "iscsi", "data": {"volume_id": volume.id, **place, **login}}

    def terminate_connection(self, volume: Any, connector: object, **_: object) -> None:
        tgtadm("target", "delete", tid=number(volume))
