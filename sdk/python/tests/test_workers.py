"""Workers with a backlog stop after their current message, and lose nothing."""

import signal
import uuid
from queue import SimpleQueue

import pytest
from test_blocking import run

import firemq

BACKLOG = 200
PROCESS = """
import asyncio, contextlib, time
number = {number}
def process(message):
    print(message.text())
    if message.text() == "2":
        os.kill(os.getpid(), number)
        time.sleep({seconds})  # work that does not yield
    message.ack()
"""
BLOCKING = """
with c:
    jobs = c.subscribe(queue)
    {install}
    for message in jobs:
        process(message)
"""
ASYNCIO = """
async def main():
    async with await firemq.connect_async(url) as client:
        jobs = await client.subscribe(queue)
        loop, task = asyncio.get_running_loop(), asyncio.current_task()
        {install}
        async for message in jobs:
            process(message)
with contextlib.suppress(asyncio.CancelledError):
    asyncio.run(main())
"""
MANUAL = "signal.signal(number, lambda *_: jobs.stop())"
ON_LOOP = "loop.add_signal_handler(number, lambda: loop.create_task(jobs.unsubscribe()))"
WORKERS = {
    "blocking": (BLOCKING, MANUAL, 0),
    "unsubscribe": (BLOCKING, "signal.signal(number, lambda *_: jobs.unsubscribe())", 0),
    "asyncio": (ASYNCIO, MANUAL, 0),
    "cancel": (ASYNCIO, "signal.signal(number, lambda *_: task.cancel())", 0),
    "loop": (ASYNCIO, ON_LOOP, 0.002),
}


@pytest.fixture
def backlog(client):
    """A queue that drops each message whose return counts as a delivery."""
    name = uuid.uuid4().hex
    client.declare_queue(name, args={"x-queue-type": "quorum", "x-delivery-limit": 0})
    client.publish_all(firemq.Message("", name, str(n)) for n in range(BACKLOG))
    return name


def assert_remaining(client, queue, first):
    rest = client.subscribe(queue, no_ack=True)
    expected = list(range(first, BACKLOG))
    assert sorted(int(rest.receive(30).body) for _ in expected) == expected


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM], ids=lambda n: n.name)
@pytest.mark.parametrize("worker", WORKERS)
def test_signal(url, client, backlog, worker, number):
    loop, install, seconds = WORKERS[worker]
    script = (PROCESS + loop).format(number=number, install=install, seconds=seconds)
    assert run(url, backlog, script).split() == ["0", "1", "2"]
    assert_remaining(client, backlog, 3)


def test_interrupt_while_a_message_changes_threads(url, client, backlog, monkeypatch):
    class Interrupted(SimpleQueue):
        def get(self):
            super().get()
            raise KeyboardInterrupt

    with firemq.connect(url) as worker:
        jobs = worker.subscribe(backlog)
        with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
            patch.setattr("firemq._blocking.SimpleQueue", Interrupted)
            next(jobs)
    assert_remaining(client, backlog, 0)
