"""Certificates for the members of a `Patient`."""

from pathlib import Path

from kit.cluster import Member
from patient import Patient


def issue(cluster: Patient, path: Path, days: int, bits: int = 0) -> None:
    """Writes a certificate for all members. The CA and the key are made only once."""
    key = ["-newkey", f"rsa:{bits}"] if bits else ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
    if not (cluster.directory / "ca.crt").exists():
        cluster.must(["openssl", "req", "-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256",
                      "-keyout", "ca.key", "-out", "ca.crt", "-subj", "/CN=ca", "-days", "400"])
    key_file = str(path.with_suffix(".key"))
    key = ["-key", key_file] if Path(key_file).exists() else [*key, "-keyout", key_file]
    names = ",".join(["IP:127.0.0.1", *(f"IP:{member.host}" for member in cluster.members.values())])
    signing = cluster.must(["openssl", "req", "-new", "-nodes", *key, "-subj", "/CN=member",
                            "-addext", f"subjectAltName={names}"])
    cluster.must(["openssl", "x509", "-req", "-CA", "ca.crt", "-CAkey", "ca.key", "-copy_extensions", "copy",
                  "-days", str(days), "-out", str(path)], signing)


def plan_tls(cluster: Patient, size: int) -> list[Member]:
    cluster.scheme = "https"
    good, ca = cluster.directory / "good one.crt", cluster.directory / "ca.crt"
    files = [f"cert-file={good}", f"key-file={good.with_suffix('.key')}", f"trusted-ca-file={ca}"]
    cluster.plan(size, *files, *(f"peer-{flag}" for flag in files))
    issue(cluster, good, 100)
    cluster.connection = [f"--cacert={ca}", f"--cert={good}", f"--key={good.with_suffix('.key')}"]
    return list(cluster.members.values())
