"""Errors and logs name the cause of a failure."""

import os
import subprocess
import time

import pytest

import firemq


def test_amqp_port(broker: dict[str, str]) -> None:
    with pytest.raises(firemq.ClosedError, match="this is an AMQP port"):
        firemq.connect("fire://" + broker["amqp"])


def test_refused_reconnection(
    broker: dict[str, str], queue: str, caplog: pytest.LogCaptureFixture
) -> None:
    def ctl(*args: str) -> None:
        url = "http://" + broker["http"]
        subprocess.run([os.environ["FIREMQ_BIN"], "ctl", *args, "--url", url], check=True)

    ctl("add-user", "revoked", "secret")
    ctl("set-permissions", "revoked")
    with firemq.connect("fire://revoked:secret@" + broker["fire"]) as client:
        subscription = client.subscribe(queue)
        ctl("delete-user", "revoked")
        deadline = time.monotonic() + 30
        while "cannot reconnect" not in caplog.text:
            assert time.monotonic() < deadline
            time.sleep(0.02)
        with pytest.raises(firemq.TimeoutError, match=r"was lost: .+; cannot reconnect: .*refused"):
            subscription.receive(timeout=0.01)
