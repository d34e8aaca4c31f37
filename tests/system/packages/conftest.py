import shutil

import pytest

from . import MACHINE, SCRIPTS, SHARED, SYSTEM_PATH


@pytest.fixture
def native(host):
    return f"*_{host.run('dpkg', '--print-architecture').stdout.strip()}.deb"


@pytest.fixture
def machine(host):
    """Starts the machine. Returns a function that runs a script in it, with copies of the given files as arguments."""
    directory = host.directory / "machine"
    host.cleanup.callback(host.run, "timeout", 120, MACHINE, "stop", directory)
    host.run(MACHINE, "start", directory)
    # Indexing the manuals would take most of each installation's time. And once a removal has deleted the unit,
    # systemd gives a member without a quorum only its default of 90 s from the start.
    host.run(MACHINE, "run", directory, "rm", "-f", "/var/lib/man-db/auto-update")

    def run(script, *files):
        copies = {f"{number}-{file.name}": file for number, file in enumerate([SCRIPTS / script, *files])}
        for name, file in copies.items():
            shutil.copy(file, directory / "containers" / name)
        host.run(MACHINE, "run", directory, "bash", *(SHARED / name for name in copies), env=SYSTEM_PATH)
    return run
