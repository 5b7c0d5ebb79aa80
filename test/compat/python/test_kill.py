"""Every message confirmed to pika survives a kill -9 of the broker."""
import itertools
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor

import pika
import pytest

import control
from conftest import URL

CONFIRMED_BEFORE_KILL = 200
HELD = 10


@control.killable
@pytest.mark.parametrize(("queue_type", "delivery_mode"), [("quorum", None), ("classic", 2)])
def test_confirmed_messages_survive_a_kill(queue_type: str, delivery_mode: int | None) -> None:
    queue = f"kill-{uuid.uuid4().hex}"
    properties = pika.BasicProperties(delivery_mode=delivery_mode)
    publishing = threading.Event()

    def kill() -> None:
        publishing.wait()
        control.kill()

    channel = pika.BlockingConnection(pika.URLParameters(URL)).channel()
    channel.queue_declare(queue, durable=True, arguments={"x-queue-type": queue_type})
    channel.confirm_delivery()
    confirmed = []
    with ThreadPoolExecutor() as pool:
        restarted = pool.submit(kill)
        try:
            # The kill interrupts the publisher while some deliveries are unacknowledged.
            with pytest.raises(pika.exceptions.AMQPConnectionError):
                for number in itertools.count():
                    channel.basic_publish("", queue, str(number), properties)
                    confirmed.append(number)
                    if number < HELD:
                        assert int(channel.basic_get(queue)[2]) == number
                    if len(confirmed) == CONFIRMED_BEFORE_KILL:
                        publishing.set()
        finally:
            publishing.set()
        restarted.result()
    assert len(confirmed) >= CONFIRMED_BEFORE_KILL

    with pika.BlockingConnection(pika.URLParameters(URL)) as connection:
        channel = connection.channel()
        bodies = iter(lambda: channel.basic_get(queue, auto_ack=True)[2], None)
        recovered = [int(body) for body in bodies]
        channel.queue_delete(queue)
    # The publish that was waiting for its confirm may have been stored too.
    assert recovered in (confirmed, [*confirmed, len(confirmed)])
