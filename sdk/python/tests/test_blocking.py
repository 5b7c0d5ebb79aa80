"""Threads, signals and processes with the blocking interface."""

import subprocess
import sys
import textwrap
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import firemq
from firemq import Message


def test_threads_share_a_client(client, queue):
    def publish(key):
        return client.publish_all((Message("", queue, f"{key}{n}") for n in range(100)), window=7)

    with ThreadPoolExecutor(3) as pool:
        assert list(pool.map(publish, "abc")) == [100] * 3
    with client.subscribe(queue, no_ack=True) as subscription:
        bodies = [next(subscription).text() for _ in range(300)]
    for key in "abc":
        assert [int(body[1:]) for body in bodies if body[0] == key] == list(range(100))


def test_publish_all_stops_at_a_failure(client, queue):
    messages = [Message("", "missing", "", mandatory=True)] + [Message("", queue, "")] * 100
    with pytest.raises(firemq.UnroutableError):
        client.publish_all(messages, window=5)
    assert client.purge_queue(queue) < 5


def test_handle_runs_concurrently_and_raises(client, queue):
    barrier = threading.Barrier(3, timeout=60)
    client.publish_all(Message("", queue, body) for body in "1x3")
    with pytest.raises(ValueError, match="invalid literal"):
        client.subscribe(queue).handle(lambda m: barrier.wait() + int(m.body), concurrency=3)
    assert client.declare_queue(queue).consumers == 0


def test_settling(client, queue):
    client.publish_all(Message("", queue, body) for body in "abcd")
    a, b, c, d = (client.get(queue) for _ in range(4))
    b.ack_up_to()
    a.nack()  # already settled
    c.reject()
    d.nack()
    client.nack(0, multiple=True)
    again = client.get(queue)
    assert (again.text(), again.redelivered, again.remaining) == ("d", True, 0)


def test_close_ends_iteration_in_another_thread(client, queue):
    with ThreadPoolExecutor(1) as pool:
        received = pool.submit(list, client.subscribe(queue))
        client.close()
        assert received.result() == []
    assert client.wait_closed() is None


def test_callback_can_use_the_client(proxy, queue):
    with firemq.connect(proxy.url, on_reconnect=lambda: client.publish("", queue, "up")) as client:
        subscription = client.subscribe(queue)
        proxy.cut()
        assert next(subscription).text() == "up"
        client.declare_queue(queue)


def test_call_timeout(proxy, queue):
    with firemq.connect(proxy.url, call_timeout=0.05) as client:
        proxy.responding.clear()
        with pytest.raises(firemq.TimeoutError):
            client.publish("", queue, "")
        with pytest.raises(firemq.TimeoutError):
            client.publish_all([Message("", queue, "")])
        proxy.responding.set()


def run(url, queue, script):
    start = f"import firemq, os, signal\nurl, queue = {url!r}, {queue!r}\nc = firemq.connect(url)\n"
    flags = ["-W", "ignore:This process"]  # Python warns about any fork with threads
    command = [sys.executable, *flags, "-c", start + textwrap.dedent(script)]
    result = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert (result.returncode, result.stderr) == (0, "")
    return result.stdout


def test_exit_without_close_sends_acks(url, client, queue):
    client.publish("", queue, "once")
    run(url, queue, "c.get(queue).ack()")
    assert client.get(queue) is None


def test_interrupted_receive_takes_no_message(url, queue):
    script = """
        subscription = c.subscribe(queue)
        signal.signal(signal.SIGALRM, signal.default_int_handler)
        try:
            signal.alarm(1)
            subscription.receive()
        except KeyboardInterrupt:
            c.publish("", queue, "later")
            print(subscription.receive().text())
    """
    assert run(url, queue, script) == "later\n"


def test_fork(url, queue):
    script = """
        before = c.connection_id
        if os.fork() == 0:
            try:
                c.get(queue)
            except firemq.ClosedError as error:
                firemq.connect(url).publish("", queue, str(error))
        else:
            os.wait()
            print(c.get(queue).text(), c.connection_id == before)
    """
    assert run(url, queue, script).endswith("connect again after fork True\n")
