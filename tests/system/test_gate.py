"""The gate must not be green while something has not run."""

import hashlib
import json
import shutil
import subprocess
import sys

import pytest
from harness import ROOT

pytestmark = [pytest.mark.source, pytest.mark.commit]

GROUP = '[only]\nsubject = "a group"\nsetup = []\nat_once = 1\n'


def run(directory, *command):
    return subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)


def commit(directory, name, text):
    (directory / name).parent.mkdir(parents=True, exist_ok=True)
    (directory / name).write_text(text)
    run(directory, "git", "add", "--all").check_returncode()
    run(directory, "git", "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "--no-gpg-sign", "-m", name).check_returncode()


def refusal(directory):
    done = run(directory, ".ci/run", "report")
    assert done.returncode == 1
    return done.stderr


def test_report(tmp_path):
    """The report refuses a group that is missing, has failed, or ran on other product code."""
    shutil.copytree(ROOT / ".ci", tmp_path / ".ci", ignore=shutil.ignore_patterns("results"))
    shutil.copy(ROOT / ".python-version", tmp_path)
    run(tmp_path, "git", "init").check_returncode()
    commit(tmp_path, "tests/system/groups.toml", GROUP)
    commit(tmp_path, "Cargo.toml", "")
    assert "only has no result" in refusal(tmp_path)

    product = run(tmp_path, ".ci/product", "HEAD").stdout.strip()
    result = {"group": "only", "commit": "1", "product": product, "tests_commit": "1", "machine": "", "tests": {}}
    commit(tmp_path, ".ci/results/only.json", json.dumps(result))
    assert "only has not passed" in refusal(tmp_path)

    commit(tmp_path, ".ci/results/only.json", json.dumps(result | {"has_passed": True}))
    commit(tmp_path, "tests/conformance/page.md", "A document is no product code.")
    run(tmp_path, ".ci/run", "report").check_returncode()
    assert "| only | a group |" in (tmp_path / "tests/conformance/results.md").read_text()

    commit(tmp_path, "packaging/helm/templates/tests/health.yaml", "# The chart's test ships.")
    assert "other product code" in refusal(tmp_path)


def test_result(tmp_path, monkeypatch):
    """A result names its programs. A failed case fails its group, and the result has the reason."""
    monkeypatch.delenv("CARGO_TARGET_DIR", raising=False)
    for folder in (".ci", "tests/system/harness", "tests/kit"):
        shutil.copytree(ROOT / folder, tmp_path / folder, ignore=shutil.ignore_patterns("results"))
    for name in (".gitignore", ".python-version", "tests/system/pytest.ini", "tests/system/skips.txt"):
        shutil.copy(ROOT / name, tmp_path / name)
    (tmp_path / "tests/setup.sh").symlink_to("/bin/true")
    run(tmp_path, "git", "init").check_returncode()
    commit(tmp_path, ".ci/test_source.py", "")
    commit(tmp_path, "tests/system/groups.toml", GROUP)

    for folder in ("programs/bin", "tools"):
        (tmp_path / "target" / folder).mkdir(parents=True)
    (tmp_path / "target/tools/python").symlink_to(sys.prefix)
    (tmp_path / "target/programs/bin/quorate").write_text("program")
    (tmp_path / "target/programs/commit").write_text(run(tmp_path, "git", "rev-parse", "HEAD").stdout)

    def outcome(body: str, code: int) -> dict:
        commit(tmp_path, "tests/system/test_planted.py", f"import pytest\n@pytest.mark.only\ndef test_it(): {body}\n")
        done = run(tmp_path, ".ci/run", "release", "only")
        assert done.returncode == code, done.stdout + done.stderr
        return json.loads((tmp_path / ".ci/results/only.json").read_text())

    failed = outcome("print('at seed 7'); raise TimeoutError('/srv/build/sim is late\\n  File stack.py')", 1)
    assert list(failed["reasons"].values()) == [["TimeoutError: sim is late File stack.py at seed 7"]]
    assert "only has not passed: tests/system/test_planted.py::test_it" in refusal(tmp_path)

    passed = outcome("pass", 0)
    assert passed["checksums"] == {"bin/quorate": hashlib.sha256(b"program").hexdigest()}
    assert not passed["reasons"]
    commit(tmp_path, "tests/conformance/page.md", "")
    run(tmp_path, ".ci/run", "report").check_returncode()


@pytest.mark.parametrize(("source", "cause"), [
    pytest.param("def test_it(): pytest.skip()", "gives no reason", id="skip"),
    pytest.param("def test_it(): pytest.xfail()", "gives no reason", id="xfail"),
    pytest.param("pytest.importorskip('absent')", "gives no reason", id="module"),
    pytest.param("def test_it(programs): programs / 'absent'", "is missing", id="prerequisite"),
    pytest.param("del pytestmark\ndef test_it(): pass", "exactly one marker", id="ungrouped"),
])
def test_unrun_case(tmp_path, source, cause):
    """An unlisted skip, a missing prerequisite and a case without a group each fail the run."""
    (tmp_path / "test_planted.py").write_text(f"import pytest\npytestmark = pytest.mark.source\n{source}\n")
    done = run(tmp_path, sys.executable, "-m", "pytest", "-c", ROOT / "tests/system/pytest.ini", "--rootdir=.", "test_planted.py")
    assert done.returncode != 0
    assert cause in done.stdout + done.stderr
