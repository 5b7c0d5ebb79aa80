"""Starts the broker in FIREMQ_BIN, with mutual TLS, and a proxy that injects network faults."""

import asyncio
import inspect
import json
import os
import socket
import subprocess
import threading
import time
import uuid
from contextlib import suppress

import pytest
import trustme

import firemq


def pytest_pyfunc_call(pyfuncitem):
    test = pyfuncitem.obj
    if inspect.iscoroutinefunction(test):
        asyncio.run(test(*(pyfuncitem.funcargs[p] for p in inspect.signature(test).parameters)))
        return True


@pytest.fixture(autouse=True)
def no_unhandled_errors(caplog):
    yield
    assert [r.getMessage() for r in caplog.get_records("call") if r.levelname == "ERROR"] == []


@pytest.fixture(scope="session")
def ca():
    return trustme.CA()


@pytest.fixture(scope="session")
def broker(ca, tmp_path_factory):
    """The broker's addresses by listener name."""
    folder = tmp_path_factory.mktemp("broker")
    ca.cert_pem.write_to_path(folder / "ca.pem")
    ca.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(folder / "tls.pem")
    flags = """--ephemeral --log-format json --max-frame 1MiB --amqps off --https off
        --fire 127.0.0.1:0 --fires 127.0.0.1:0 --http 127.0.0.1:0 --tls-cert tls.pem
        --tls-key tls.pem --tls-client-ca ca.pem --tls-login-from common_name --amqp 127.0.0.1:0"""
    command = [os.path.abspath(os.environ["FIREMQ_BIN"]), *flags.split()]
    log = folder / "log"
    with log.open("w") as out, subprocess.Popen(command, cwd=folder, stdout=out, stderr=out) as p:
        try:
            while not (ready := [x for x in log.read_text().split("\n")[:-1] if "complete" in x]):
                assert p.poll() is None, log.read_text()
                time.sleep(0.02)
            yield json.loads(ready[0])
        finally:
            p.kill()


@pytest.fixture
def url(broker):
    return "fire://" + broker["fire"]


@pytest.fixture
def client(url):
    with firemq.connect(url) as client:
        yield client


@pytest.fixture
def queue(client):
    return client.declare_queue(uuid.uuid4().hex).name


class Proxy:
    def __init__(self, target):
        host, port = target.split(":")
        self.target = host, int(port)
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        self.url = "fire://" + self.address
        self.refusing = False
        self.responding = threading.Event()  # clear it to hold back the broker's output
        self.responding.set()
        self.sockets = []
        threading.Thread(target=self._accept, daemon=True).start()

    def cut(self):
        for sock in list(self.sockets):
            with suppress(OSError):
                sock.shutdown(socket.SHUT_RDWR)

    def _accept(self):
        with self.listener, suppress(OSError):
            while True:
                near, _ = self.listener.accept()
                if self.refusing:
                    near.close()
                    continue
                far = socket.create_connection(self.target)
                self.sockets += near, far
                for args in (near, far, False), (far, near, True):
                    threading.Thread(target=self._copy, args=args, daemon=True).start()

    def _copy(self, source, sink, gated):
        with source, suppress(OSError):
            while data := source.recv(65536):
                if gated:
                    self.responding.wait()
                sink.sendall(data)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


@pytest.fixture
def proxy(broker):
    proxy = Proxy(broker["fire"])
    yield proxy
    proxy.sockets.append(proxy.listener)
    proxy.cut()
    proxy.responding.set()
