"""usage: sushy_reads.py CA PORT COUNT INTERVAL_MS. Reads simulated Redfish machines until it is killed.

Like Ironic, it keeps a `Sushy` object with a session for each BMC, and gets the system for each read.
"""

import ipaddress
import itertools
import os
import sys
import threading
import time
import traceback

import sushy

FIRST_ADDRESS = ipaddress.ip_address("127.2.0.1")


def poll(url: str, ca: str, first: float, interval: float) -> None:
    try:
        time.sleep(max(0, first - time.monotonic()))
        bmc = sushy.Sushy(url, verify=ca, auth=sushy.auth.SessionOrBasicAuth("admin", "password"))
        for due in itertools.count(first + interval, interval):
            assert bmc.get_system("/redfish/v1/Systems/1").power_state == sushy.PowerState.ON
            time.sleep(max(0, due - time.monotonic()))
    except Exception:
        traceback.print_exc()
        os._exit(1)


def main(ca: str, port: str, count: str, interval_ms: str) -> None:
    # A proxy or a CA bundle from there would replace the simulator's.
    os.environ.clear()
    print("ready", flush=True)
    begin, interval = time.monotonic(), int(interval_ms) / 1000
    for number in range(int(count)):
        url, first = f"https://{FIRST_ADDRESS + number}:{port}", begin + interval * number / int(count)
        threading.Thread(target=poll, args=(url, ca, first, interval)).start()


if __name__ == "__main__":
    main(*sys.argv[1:])
