"""Runs a program under a seccomp filter, as systemd does: filtered.py FILTER PROGRAM ARGUMENT..."""

import ctypes
import errno
import os
import subprocess
import sys

# The actions of seccomp.h.
ALLOW = 0x7FFF0000
FAIL = 0x00050000
KILL = 0x80000000


def calls(*groups):
    """Expands systemd's groups, which may contain other groups."""
    listing = subprocess.check_output(["systemd-analyze", "syscall-filter", *groups], text=True)
    names = {line.strip() for line in listing.splitlines() if line.startswith(" ") and "#" not in line}
    nested = {name for name in names if name.startswith("@")}
    return (names - nested) | calls(*nested) if nested else names


def install(action, names, otherwise):
    library = ctypes.CDLL("libseccomp.so.2")
    library.seccomp_init.restype = ctypes.c_void_p
    rules = ctypes.c_void_p(library.seccomp_init(otherwise))

    for name in names:
        # The calls of other architectures have negative numbers.
        if (number := library.seccomp_syscall_resolve_name(name.encode())) >= 0:
            assert library.seccomp_rule_add(rules, action, number, 0) == 0, name
    assert library.seccomp_load(rules) == 0


FILTERS = {
    "hardened": lambda: install(ALLOW, calls("@system-service") - calls("@privileged", "@resources"), otherwise=KILL),
    # Like a container's filter, this allows setpriority and chown.
    "lenient": lambda: install(ALLOW, calls("@system-service"), otherwise=FAIL | errno.EPERM),
    "sleep-fails": lambda: install(FAIL | errno.EINVAL, ["clock_nanosleep"], otherwise=ALLOW),
}

if __name__ == "__main__":
    FILTERS[sys.argv[1]]()
    os.execv(sys.argv[2], sys.argv[2:])
