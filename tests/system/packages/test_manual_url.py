"""With MANUAL_URL, the alerts that ship link to the manual's site."""

import os
import re
import subprocess
import tarfile
from pathlib import Path

import pytest
from harness import ROOT

pytestmark = [pytest.mark.source, pytest.mark.commit]

SITE = "https://example.com/manual"
ALERTS = sorted((ROOT / "packaging/helm/alerts").iterdir())


def run(script: str, directory: Path, url: str) -> subprocess.CompletedProcess[str]:
    environment = os.environ | {"MANUAL_URL": url}
    return subprocess.run([ROOT / "packaging" / script, directory], env=environment, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("url", ["", SITE, f"{SITE}/"], ids=["none", "plain", "slash"])
def test_alerts_link_to_the_site(tmp_path: Path, url: str) -> None:
    """The alerts of both charts, the package and the tarball link to MANUAL_URL. Without it, they stay as they are."""
    for script in ("chart.sh", "copy_manual.py"):
        run(script, tmp_path, url).check_returncode()
    for chart in list(tmp_path.glob("*.tgz")):
        with tarfile.open(chart) as archive:
            archive.extractall(tmp_path, filter="data")

    for source in ALERTS:
        expected = source.read_text()
        if url:
            expected, count = re.subn(r"runbook_url: docs/(\S+)\.md", rf"runbook_url: {SITE}/\1.html", expected)
            assert count == expected.count("runbook_url: ") > 0
        for folder in ("quorate", "etcd", "packaging/helm"):
            assert (tmp_path / folder / "alerts" / source.name).read_text() == expected


@pytest.mark.parametrize("url", ["example.com/manual", f"{SITE}?a=b&c", f"{SITE}#top", f"{SITE} 2", f"{SITE}\n"])
def test_wrong_manual_url(tmp_path: Path, url: str) -> None:
    """A wrong MANUAL_URL ends the build before it writes anything."""
    done = run("build.sh", tmp_path / "packages", url)
    assert done.returncode == 2
    assert "MANUAL_URL must be a URL" in done.stderr
    assert not (tmp_path / "packages").exists()
