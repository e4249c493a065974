"""stop_threads.py PID NAME: stops the threads with this name until the end of input, and prints a line."""

import ctypes
import pathlib
import sys

PTRACE_SEIZE, PTRACE_INTERRUPT = 0x4206, 0x4207

libc = ctypes.CDLL(None, use_errno=True)
tasks = pathlib.Path("/proc", sys.argv[1], "task").iterdir()
threads = [int(task.name) for task in tasks if (task / "comm").read_text().strip() == sys.argv[2]]
assert threads
for thread in threads:
    for request in PTRACE_SEIZE, PTRACE_INTERRUPT:
        if libc.ptrace(request, thread, None, None):
            raise OSError(ctypes.get_errno(), "ptrace has failed")
print(flush=True)
sys.stdin.read()
