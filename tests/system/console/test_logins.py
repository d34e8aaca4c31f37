"""Every page, with a login by certificate and by JWT. The other scenarios log in with a password, and get a simple token."""

import contextlib
import secrets

import pytest
from harness.fixtures import host_for
from kit import certificates
from playwright.sync_api import expect

from .browser import chromium
from .members import PATIENT_FLAGS, ROOT, Members
from .stage import PATIENT, Stage

pytestmark = [pytest.mark.console, pytest.mark.parametrize("method", ["certificate", "jwt", "password"])]

TENANT = "shop"


@pytest.fixture(scope="module", params=["ours", "go"])
def shared_stage(request, programs, worker_id):
    """Its members issue JWTs, also for a password."""
    with contextlib.contextmanager(host_for)(request.node, programs, f"logins-{request.param}-{worker_id}") as host:
        key = host.directory / "jwt.key"
        key.write_text(secrets.token_hex())
        flags = (*PATIENT_FLAGS, f"auth-token=jwt,sign-method=HS256,priv-key={key},ttl=1h")
        with contextlib.closing(Members(programs.server(request.param), host.directory / "members", *flags)) as members, chromium() as browser:
            members.add_tenant(TENANT)
            yield Stage(members, browser, host.directory)


def login(members: Members, method: str, user: str) -> list[str]:
    password = f"password-of-{user}"
    endpoints, authority, *shared, by_password = members.login(user, password)
    if method == "certificate":
        certificate = members.directory / f"{user}.crt"
        key = certificates.issue(certificate, authority=members.directory / "ca.crt", common_name=user)
        return [endpoints, authority, f"--cert={certificate}", f"--key={key}"]
    if method == "jwt":
        token = members.call("auth/authenticate", {"name": user, "password": password}, None)["token"]
        return [endpoints, authority, *shared, f"--auth-jwt-token={token}"]
    return [endpoints, authority, *shared, by_password]


def test_root(stage: Stage, members: Members, method: str) -> None:
    """Root sees each page, follows a folder, edits a key, and undoes that."""
    prefix = f"/logins/{method}/"
    key = f"{prefix}key"
    members.put(f"{prefix}leased", "v", int(members.call("lease/grant", {"TTL": 3600})["ID"]))
    first = members.put(key, "first")
    tab = stage.tab(stage.console(*login(members, method, ROOT), PATIENT, "--write", f"--backup={stage.backup}"))
    for path, text in (("", "3 of 3 members answer"), ("leases", f"{prefix}leased"), ("users", f"/tenants/{TENANT}/"),
                       ("backups", "Latest restorable state")):
        tab.open(path)
        tab.sees(text)
        expect(tab.main).not_to_contain_text("A login is needed")
    tab.open("usage", prefix=prefix)
    expect(tab.fact("Old versions")).to_have_text("0")
    tab.sees("No member reports its limits" if members.is_go else "No prefix has a limit")
    tab.sees("Go etcd does not count" if members.is_go else "requests per second over")

    tab.open("keys", prefix=prefix)
    tab.sees("Waiting for a change")
    members.put(key, "second")
    tab.link(key, tab.selection).click()
    tab.sees_difference(["first"], ["second", "first"])
    tab.link("Edit").click()
    tab.field("Value").fill("third")
    tab.button("Review the change").click()
    tab.button("Change the key").click()
    tab.sees("third", within=tab.selection)
    tab.open("undo", prefix=prefix, to=first)
    tab.button("Write 1 key").click()
    tab.sees("Wrote 1 key")
    assert members.get(key) == b"first"


def test_tenant(stage: Stage, members: Members, method: str) -> None:
    """A user with one prefix can read and write there, and nowhere else."""
    prefix = f"/tenants/{TENANT}/"
    members.put_all({f"{prefix}{method}": "own value", "/tenants/other/key": "foreign value"})
    tab = stage.tab(stage.console(*login(members, method, TENANT), PATIENT, "--write"))
    tab.open()
    tab.sees("3 of 3 members answer")
    tab.open("usage", prefix=prefix)
    tab.sees(method, "The history is not shown")
    for path, parameters in (("keys", {"key": "/tenants/other/key"}), ("usage", {}), ("users", {})):
        tab.open(path, **parameters)
        tab.sees("Permission denied")

    tab.open("keys", search=prefix)
    tab.link(f"{prefix}{method}", tab.tree).click()
    tab.sees("own value")
    tab.link("Delete").click()
    tab.button("Delete the key").click()
    tab.sees("This key does not exist")
    assert members.get(f"{prefix}{method}") is None
    assert not any("foreign value" in body for body in tab.bodies)
