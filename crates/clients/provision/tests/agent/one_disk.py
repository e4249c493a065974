"""A hardware manager for a test: the machine's only disk is the loop device that BATON_DISK names.

Without it the agent would choose a disk of the machine that runs the test, and write to it.
"""

import os
from typing import Any

from ironic_python_agent import hardware


class OneDisk(hardware.HardwareManager):
    HARDWARE_MANAGER_NAME = "OneDisk"
    HARDWARE_MANAGER_VERSION = "1"

    def evaluate_hardware_support(self) -> Any:
        return hardware.HardwareSupport.SERVICE_PROVIDER

    def list_network_interfaces(self) -> list[Any]:
        return [hardware.NetworkInterface("v0", "52:54:00:00:00:01", "10.9.9.1", None, True)]

    def list_block_devices(self, include_partitions: bool = False, all_serial_and_wwn: bool = False) -> list[Any]:
        return [hardware.BlockDevice(os.environ["BATON_DISK"], "loop", 5 * 1024**3, False)]

    def get_os_install_device(self, permit_refresh: bool = False) -> str:
        return os.environ["BATON_DISK"]

    def get_boot_info(self) -> Any:
        # With UEFI the agent would change the boot entries of the machine that runs the test.
        return hardware.BootInfo("bios")

    def get_bmc_address(self) -> None:
        return None

    get_bmc_v6address = get_bmc_mac = get_bmc_address
