"""Compares `quorate show` with kubectl, for every object that a kube-apiserver with all its APIs stores."""

import base64
import json
import string
import subprocess
import time
from pathlib import Path

import pytest
import yaml
from harness.api_server import ApiServer
from kit import PATIENCE, until

# Several API servers at once would starve each other on two cores.
pytestmark = [pytest.mark.tools, pytest.mark.xdist_group("api-server")]

# The API server computes the first on each request, and stores the second as core events.
NOT_STORED = {"componentstatuses", "events.events.k8s.io"}
# No API serves the keys with these prefixes.
NOT_SERVED = ("/registry/ranges/", "/registry/peerserverleases/")
ENCRYPTED = "/registry/a.example/diaries/default/a"
# YAML can misread each of these as a value and as a key.
STRINGS = [
    "", "yes", "No", "~", "null", "1e3", "0x10", "0o7", "010", "1_000", "1:30", ".5", "-.inf", "2024-02-29", "=", "<<", "-", "- a", "---",
    "a: b", "a #b", "a:", " a", "a ", "'", '"', "\\", "*a", "? a", "10.0.0.1", "größe", "a\nb", "a\n", "a\n\n", "\n", "\n a\n", " a\nb",
    "a \nb", "a\n\tb", "a\r\n", "\x1b[2J", "\x00", "\x9b", "\u202e", "\u2028", "\ufeff", "\U000e0001", "k" * 2000,
]


def output(*command, stdin=b""):
    done = subprocess.run(command, input=stdin, capture_output=True, timeout=PATIENCE, check=False)
    assert done.returncode == 0, f"{command}: {done.stderr.decode()}"
    return done.stdout


def flags(directory, has_cbor):
    provider = {"aescbc": {"keys": [{"name": "first-key", "secret": base64.b64encode(bytes(32)).decode()}]}}
    Path(directory, "encryption.json").write_text(json.dumps({
        "apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
        "resources": [{"resources": ["diaries.a.example"], "providers": [provider]}]}))
    return ["--runtime-config=api/all=true", f"--feature-gates=AllAlpha=true,AllBeta=true,CBORServingAndStorage={has_cbor}",
            f"--encryption-provider-config={Path(directory, 'encryption.json').resolve()}"]


def fixtures(api):
    key, pod = f"{api.directory}/pod.key", f"{api.directory}/pod.uid"
    output("openssl", "genpkey", "-algorithm", "ed25519", "-out", key)
    Path(pod).write_text("uid")
    binary = {
        "REQUEST": output("openssl", "req", "-new", "-key", key, "-subj", "/CN=a"),
        "PUBLIC_KEY": output("openssl", "pkey", "-in", key, "-pubout", "-outform", "DER"),
        "PROOF": output("openssl", "pkeyutl", "-sign", "-rawin", "-inkey", key, "-in", pod),
    }
    authority = output("openssl", "req", "-x509", "-key", key, "-subj", "/CN=a").decode()
    values = {name: base64.b64encode(value).decode() for name, value in binary.items()}
    template = string.Template(Path(__file__).with_name("objects.yaml").read_text())
    now = time.strftime("%Y-%m-%dT%H:%M:%S.000000Z", time.gmtime())
    return yaml.safe_load(template.substitute(values, NOW=now, POD="uid", AUTHORITY=json.dumps(authority)))


def apply(api, objects, *options):
    api.kubectl("apply", "--validate=false", "-f-", *options, stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))


def create_custom(api, plural, kind, name):
    deep = {"text": "a\nb", "k" * 2000: [1, "a"]}
    for _ in range(45):
        deep = {"a": deep}
    spec = {"strings": {text: [text, {"a": text}] for text in STRINGS}, "deep": deep, "others": [0, -1, 2**62, 1.5, 0.1, 1e30, 1e-9, True, [], {}, [[1]]]}
    body = {"apiVersion": "a.example/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}
    api.put(f"/apis/a.example/v1/namespaces/default/{plural}", "POST", body)


def create(api):
    objects = fixtures(api)
    diaries = json.loads(json.dumps(objects[-1]).replace("books", "diaries").replace("Book", "Diary"))
    texts = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "texts"}, "data": dict(enumerate(STRINGS))}
    apply(api, [*objects, diaries, texts])
    apply(api, [one for one in objects if "status" in one], "--server-side", "--force-conflicts", "--subresource=status")
    api.kubectl("delete", "configmap", "a", "--wait=false")
    create_custom(api, "books", "Book", "json")
    create_custom(api, "diaries", "Diary", "a")


def show(key, *options):
    text = output("quorate", "show", key, "--show-managed-fields", *options).decode()
    assert text.replace("\n", "").isprintable(), f"{key} is shown with unprintable characters"
    return text


def differences(ours, theirs, path=""):
    if isinstance(ours, dict) and isinstance(theirs, dict):
        return [one for name in {*ours, *theirs} for one in differences(ours.get(name, ...), theirs.get(name, ...), f"{path}.{name}")]
    if isinstance(ours, list) and isinstance(theirs, list) and len(ours) == len(theirs):
        return [one for index, pair in enumerate(zip(ours, theirs)) for one in differences(*pair, f"{path}[{index}]")]
    return [] if ours == theirs and type(ours) is type(theirs) else [f"{path}: {ours!r:.200} instead of {theirs!r:.200}"]


def served(api, resources):
    """Returns all objects by their UIDs, and fails if a resource has none."""
    # kubectl makes its YAML from this JSON, but fails to on a control character in STRINGS.
    listed = api.kubectl("get", ",".join(resources), "--all-namespaces", "--show-managed-fields", "-o", "json")
    objects = json.loads(listed)["items"]
    kinds = {(one["apiVersion"], one["kind"]) for one in objects}
    assert len(kinds) == len(resources), f"objects.yaml needs an object of each of {resources}, but has only {sorted(kinds)}"
    return {one["metadata"]["uid"]: one for one in objects}


def served_as(api, one, api_version):
    group, version = api_version.split("/")
    metadata = one["metadata"]
    return json.loads(api.kubectl("get", f"{one['kind']}.{version}.{group}", metadata["name"], "--namespace", metadata.get("namespace", "default"),
                                  "--show-managed-fields", "-o", "json"))


def change_as_on_reading(stored):
    """Makes the changes that the API server makes when it reads an object. There are no others."""
    kind, spec = stored["kind"], stored.get("spec")
    if kind == "Job":
        stored["metadata"].setdefault("labels", spec["template"]["metadata"]["labels"])
    elif kind == "PersistentVolumeClaim":
        stored["status"].setdefault("phase", "Pending")
    elif kind == "StatefulSet":
        for claim in spec["volumeClaimTemplates"]:
            claim.update(apiVersion="v1", kind="PersistentVolumeClaim")
    elif stored["apiVersion"] == "apiextensions.k8s.io/v1beta1":
        # The API server stores this version, but does not serve it.
        stored["apiVersion"] = "apiextensions.k8s.io/v1"
        spec["versions"][0]["schema"] = spec.pop("validation")
        del spec["version"], spec["preserveUnknownFields"]


def compare(api):
    resources = sorted(set(api.kubectl("api-resources", "--verbs=list", "-o", "name").split()) - NOT_STORED)
    listing = json.loads(output("etcdctl", "get", "/registry/", "--prefix", "--keys-only", "-w", "json"))
    keys = [base64.b64decode(one["key"]).decode() for one in listing["kvs"]]
    theirs = served(api, resources)
    found = []
    for key in keys:
        if key == ENCRYPTED:
            continue
        ours = yaml.load(show(key, "--show-secrets"), yaml.CSafeLoader)
        if key.startswith(NOT_SERVED):
            continue
        # The API server renews its own objects, so each is read again at the revision that kubectl saw.
        other = theirs.pop(ours["metadata"]["uid"], None)
        assert other, f"kubectl does not list {key}"
        revision = other["metadata"]["resourceVersion"]
        if ours["metadata"]["resourceVersion"] != revision:
            ours = yaml.load(show(key, "--show-secrets", f"--rev={revision}"), yaml.CSafeLoader)
        change_as_on_reading(ours)
        if ours["apiVersion"] != other["apiVersion"]:
            other = served_as(api, other, ours["apiVersion"])
        found += [f"{key} {one}" for one in differences(ours, other)]
    for one in theirs.values():
        if one["kind"] != "Diary" and int(one["metadata"]["resourceVersion"]) <= listing["header"]["revision"]:
            found.append(f"no key has the {one['kind']} {one['metadata']['name']}")
    assert not found, "\n".join(found)


def check_formats():
    for name, start in [("json", b"{"), ("cbor", b"\xd9\xd9\xf7")]:
        assert output("etcdctl", "get", f"/registry/a.example/books/default/{name}", "--print-value-only").startswith(start), f"no custom resource is stored as {name}"
    text = show(ENCRYPTED, "--show-secrets")
    assert all(word in text.lower() for word in ["encrypted", "aescbc", "first-key"]), f"the encrypted object is shown as {text}"
    text = show("/registry/secrets/default/a")
    assert "swordfish" not in text
    assert base64.b64encode(b"swordfish").decode() not in text
    assert "password: (hidden, 9 bytes)" in text


def test_show(host, programs):
    """`quorate show` prints every kind of object of Kubernetes 1.34 as kubectl does, and hides the values of Secrets."""
    # objects.yaml has exactly the resources of this release, with its alpha APIs.
    api = ApiServer(host.directory, host.members(programs.server("ours"), "--tls"), *flags(host.directory, has_cbor=False),
                    folder="api-server-1.34")
    create(api)
    api.restart(*flags(host.directory, has_cbor=True))
    create_custom(api, "books", "Book", "cbor")
    until("the custom resources are discovered", lambda: "books" in api.kubectl("api-resources", "-o", "name"))
    check_formats()
    compare(api)
