import pytest


@pytest.fixture
def small_socket_buffers(host):
    """Limits the host's TCP buffers to 256 KiB. By default they hold several MB, so a server would not notice a late reader."""
    host.run("sysctl", "net.ipv4.tcp_rmem=4096 262144 262144", "net.ipv4.tcp_wmem=4096 262144 262144")
