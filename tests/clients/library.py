"""Every method of Docker's Python library, used as its users do. IMAGE is one with a shell, curl-free and small."""

import io
import os
import tarfile
import threading
import time

import docker
from docker import errors, types

IMAGE = os.environ["IMAGE"]
client = docker.from_env()
low = client.api
done = []


def part(work):
    work()
    done.append(work.__name__)
    print("ok", work.__name__, flush=True)


def refused(kind, work, *words):
    try:
        work()
    except kind as error:
        assert all(word in str(error) for word in words), str(error)
    else:
        raise AssertionError(f"{kind.__name__} was not raised")


def host():
    assert client.ping()
    assert client.version()["ApiVersion"] >= "1.41"
    assert client.info()["Containers"] >= 0
    assert client.df()["LayersSize"] > 0
    refused(errors.APIError, lambda: client.login("u", "p", registry="localhost:1"))


def running():
    assert client.containers.run(IMAGE, "echo hello", remove=True) == b"hello\n"
    assert client.containers.run(IMAGE, ["sh", "-c", "echo a >&2"], stderr=True, remove=True) == b"a\n"
    refused(errors.ContainerError, lambda: client.containers.run(IMAGE, "false", remove=True), "exit status 1")
    refused(errors.APIError, lambda: client.containers.run("localhost:1/none", "true"), "localhost:1")
    refused(errors.APIError, lambda: client.containers.run(IMAGE, "no-such-program", remove=True), "no-such-program")
    lines = client.containers.run(IMAGE, ["sh", "-c", "echo 1; sleep 0.3; echo 2"], stream=True, remove=True)
    assert b"".join(lines) == b"1\n2\n"


def life():
    one = client.containers.create(IMAGE, ["sh", "-c", "trap 'exit 7' TERM; echo up; while :; do sleep 0.1; done"], name="py-one",
                                   labels={"part": "a"}, environment={"A": "b"}, tty=False, mem_limit="64m", hostname="inside")
    assert one.status == "created" and client.containers.get("py-one") == one
    one.start()
    one.reload()
    assert one.status == "running" and one.attrs["HostConfig"]["Memory"] == 64 << 20
    for _ in range(1200):
        if one.logs() == b"up\n":
            break
        time.sleep(0.1)
    assert one.logs(stdout=True, stderr=False, tail=1) == b"up\n"
    assert b"T" in one.logs(timestamps=True)
    assert one in client.containers.list(filters={"label": "part=a"})
    assert one in client.containers.list(filters={"name": "^/py-one$", "status": "running"})
    assert one.exec_run("echo hi") == (0, b"hi\n")
    assert one.exec_run(["sh", "-c", "echo o; echo e >&2; exit 3"], demux=True) == (3, (b"o\n", b"e\n"))
    assert b"".join(one.exec_run("echo s", stream=True).output) == b"s\n"
    assert one.exec_run("sh -c 'echo $A; hostname'", environment={"A": "c"}).output == b"c\ninside\n"
    assert one.top()["Processes"] and one.top(ps_args="-o pid,args")["Titles"][0] == "PID"
    stats = one.stats(stream=False)
    assert stats["memory_stats"]["usage"] > 0 and stats["cpu_stats"]["system_cpu_usage"] > 0
    numbers = one.stats(stream=True, decode=True)
    assert next(numbers)["name"] == "/py-one"
    one.pause()
    one.reload()
    assert one.status == "paused"
    one.unpause()
    one.update(mem_limit="80m", memswap_limit="80m")
    one.rename("py-uno")
    assert client.containers.get("py-uno").id == one.id
    refused(errors.APIError, lambda: client.containers.create(IMAGE, "true", name="py-uno"), "already in use")
    one.restart(timeout=1)
    one.stop(timeout=120)
    assert one.wait()["StatusCode"] == 7
    one.start()
    one.kill()
    assert one.wait()["StatusCode"] == 137
    one.remove(v=True)
    refused(errors.NotFound, lambda: client.containers.get("py-uno"), "No such container")


def attaching():
    one = client.containers.create(IMAGE, "cat", stdin_open=True, tty=True)
    socket = one.attach_socket(params={"stdin": 1, "stdout": 1, "stream": 1})
    one.start()
    socket._sock.sendall(b"typed\n")
    heard = b""
    while b"typed\r\ntyped" not in heard:
        heard += socket._sock.recv(100)
    one.resize(height=40, width=100)
    one.remove(force=True)
    one = client.containers.create(IMAGE, ["sh", "-c", "echo out; echo err >&2"])
    for run in range(1, 11):
        # The log of the runs before, and this one's output once.
        lines = one.attach(stream=True, logs=True)
        one.start()
        heard = sorted(b"".join(lines).split())
        assert heard == [b"err"] * run + [b"out"] * run, heard
        one.wait()
    one.remove(force=True)


def files():
    one = client.containers.create(IMAGE, "true")
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        entry = tarfile.TarInfo("note")
        entry.size, entry.uid, entry.mode = 5, 1000, 0o640
        tar.addfile(entry, io.BytesIO(b"hello"))
    assert one.put_archive("/tmp", archive.getvalue())
    pieces, stat = one.get_archive("/tmp/note")
    assert stat["name"] == "note" and stat["size"] == 5
    with tarfile.open(fileobj=io.BytesIO(b"".join(pieces))) as tar:
        entry = tar.getmember("note")
        assert tar.extractfile(entry).read() == b"hello" and entry.uid == 1000 and entry.mode == 0o640
    assert {"Path": "/tmp/note", "Kind": 1} in one.diff()
    assert len(b"".join(one.export())) > 10_000
    refused(errors.NotFound, lambda: one.get_archive("/none"))
    made = one.commit("py-made", "1", message="m", author="a", changes="ENV X=y", conf={"Cmd": ["cat", "/tmp/note"]})
    assert client.containers.run("py-made:1", remove=True) == b"hello"
    assert "X=y" in made.attrs["Config"]["Env"]
    one.remove()
    client.images.remove("py-made:1")


def images():
    image = client.images.get(IMAGE)
    assert image.tag("py-copy", "1") and "py-copy:1" in client.images.get("py-copy:1").tags
    assert image.history() and image.attrs["Os"] == "linux"
    assert image.id in [one.id for one in client.images.list(name="py-copy")]
    archive = b"".join(client.images.get("py-copy:1").save(named="py-copy:1"))
    client.images.remove("py-copy:1")
    assert client.images.load(archive)[0].tags
    client.images.remove("py-copy:1")
    refused(errors.ImageNotFound, lambda: client.images.get("py-copy:1"), "No such image")
    client.images.prune(filters={"dangling": True})
    refused(errors.APIError, lambda: client.images.pull("localhost:1/none", tag="1"))
    low.import_image_from_data(b"\0" * 1024, repository="py-empty", tag="1")
    client.images.remove("py-empty:1")


def networks():
    pool = types.IPAMPool(subnet="10.97.3.0/24", gateway="10.97.3.1")
    net = client.networks.create("py-net", driver="bridge", ipam=types.IPAMConfig(pool_configs=[pool]), labels={"part": "n"})
    one = client.containers.run(IMAGE, "sleep 1000", name="py-peer", detach=True, network="py-net")
    net.reload()
    assert one in net.containers and net in client.networks.list(names=["py-net"])
    assert client.containers.run(IMAGE, "getent hosts py-peer", network="py-net", remove=True)
    net.disconnect(one)
    net.connect(one, aliases=["other"], ipv4_address="10.97.3.77")
    one.reload()
    assert one.attrs["NetworkSettings"]["Networks"]["py-net"]["IPAddress"] == "10.97.3.77"
    refused(errors.APIError, net.remove, "has active endpoints")
    one.remove(force=True)
    net.remove()
    client.networks.prune()


def volumes():
    volume = client.volumes.create("py-data", labels={"part": "v"})
    bind = {"py-data": {"bind": "/data", "mode": "rw"}}
    client.containers.run(IMAGE, "sh -c 'echo kept > /data/x'", volumes=bind, remove=True)
    mount = types.Mount("/data", "py-data", read_only=True)
    assert client.containers.run(IMAGE, "cat /data/x", mounts=[mount], remove=True) == b"kept\n"
    assert volume in client.volumes.list(filters={"label": "part=v"})
    volume.remove()
    refused(errors.NotFound, lambda: client.volumes.get("py-data"))
    client.volumes.prune()


def happenings():
    heard = []
    stream = client.events(decode=True, filters={"label": "part=e"})
    listening = threading.Thread(target=lambda: heard.extend(event["Action"] for event in stream))
    listening.start()
    client.containers.run(IMAGE, "true", labels={"part": "e"}, remove=True)
    for _ in range(1200):
        if "destroy" in heard:
            break
        time.sleep(0.1)
    stream.close()
    listening.join(5)
    assert [action for action in heard if action in ("create", "start", "die", "destroy")] == ["create", "start", "die", "destroy"], heard


def health():
    check = types.Healthcheck(test=["CMD", "true"], interval=300_000_000)
    one = client.containers.run(IMAGE, "sleep 1000", detach=True, healthcheck=check)
    for _ in range(1200):
        one.reload()
        if one.health == "healthy":
            break
        time.sleep(0.1)
    assert one.health == "healthy" and one in client.containers.list(filters={"health": "healthy"})
    one.remove(force=True)


def corners():
    net = client.networks.create("py-links", options={"--icc": ""})
    one = client.containers.run(IMAGE, "sleep 1000", detach=True, environment=["UNSET"])
    assert "UNSET" in one.attrs["Config"]["Env"]
    assert one.exec_run("echo on a terminal", tty=True).output == b"on a terminal\r\n"
    assert low.exec_start(low.exec_create(one.id, "echo in frames", tty=True)) == b"in frames\r\n"
    net.connect(one, links={"later": "alias"}, driver_opt={"example.com/note": "1"})
    later = client.containers.run(IMAGE, "sh -c 'echo up; exec sleep 1000'", detach=True, name="later", network=net.name)
    assert one.exec_run("getent hosts alias").exit_code == 0
    assert {later.attach(logs=True) for _ in range(20)} == {b"up\n"}
    refused(errors.APIError, one.remove, "stop the container before")
    one.remove(force=True)
    later.remove(force=True)
    net.remove()


def elsewhere():
    assert client.swarm.leave(force=True)
    refused(errors.APIError, client.services.list, "swarm manager")
    assert client.plugins.list() == []
    client.containers.prune()


for work in (host, running, life, attaching, files, images, networks, volumes, happenings, health, corners, elsewhere):
    part(work)
print(len(done), "parts")
