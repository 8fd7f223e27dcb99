"""Testcontainers for Python: a container for a test, found by its port, its log and a command in it."""

import os
import urllib.request

from testcontainers.core.container import DockerContainer
from testcontainers.core.network import Network
from testcontainers.core.waiting_utils import wait_for_logs

IMAGE = os.environ["IMAGE"]
PAGE = "exec perl -MIO::Socket -e '$s = IO::Socket::INET->new(Listen => 5, LocalPort => 80, ReuseAddr => 1); print STDERR qq(ready\\n);" \
    " while ($c = $s->accept) { <$c>; print $c qq(HTTP/1.0 200 OK\\r\\n\\r\\nhello); close $c }'"

with Network() as network:
    server = DockerContainer(IMAGE).with_command(["sh", "-c", PAGE]).with_exposed_ports(80)
    with server.with_network(network).with_network_aliases("server") as container:
        wait_for_logs(container, "ready", timeout=120)
        address = f"http://{container.get_container_host_ip()}:{container.get_exposed_port(80)}/"
        assert urllib.request.urlopen(address, timeout=120).read() == b"hello"
        assert container.exec("getent hosts server").exit_code == 0
print("ok containers")
