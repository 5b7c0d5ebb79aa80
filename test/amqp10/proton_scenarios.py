"""Scenarios for Qpid Proton. AMQP_URL names the broker."""

import os
import unittest
import uuid
from typing import Any

from proton import Delivery, Message, ProtonException, Terminus, symbol, timestamp, ulong
from proton.reactor import AtMostOnce, LinkOption
from proton.utils import BlockingConnection, LinkDetached

URL = os.environ["AMQP_URL"]
TIMEOUT = 30


class TemporaryQueue(LinkOption):
    def apply(self, link: Any) -> None:
        capabilities = link.source.capabilities
        capabilities.put_array(False, capabilities.SYMBOL)
        capabilities.enter()
        capabilities.put_symbol("temporary-queue")
        capabilities.exit()


class Coordinator(LinkOption):
    def apply(self, link: Any) -> None:
        link.target.type = Terminus.COORDINATOR


class Scenarios(unittest.TestCase):
    def setUp(self) -> None:
        self.connection = self.connect(URL, "PLAIN")
        name = uuid.uuid4().hex
        self.sender = self.connection.create_sender(name)  # a v1 address declares the queue
        self.address = "/queues/" + name

    def connect(self, url: str, mechanism: str) -> Any:
        connection = BlockingConnection(
            url, timeout=TIMEOUT, allowed_mechs=mechanism, max_frame_size=4096, heartbeat=20
        )
        self.addCleanup(connection.close)
        return connection

    def test_anonymous_login(self) -> None:
        connection = self.connect(URL.replace("guest:guest@", ""), "ANONYMOUS")
        self.assertIn("ANONYMOUS-RELAY", list(connection.conn.remote_offered_capabilities))

    def test_bodies_and_properties(self) -> None:
        receiver = self.connection.create_receiver(self.address)
        properties = {
            "id": uuid.uuid4(),
            "symbol": symbol("s"),
            "time": timestamp(1700000000123),
            "n": ulong(2**63),
        }
        for body in ["text", {"a": [1, 2.5, None]}, [1, "two"], os.urandom(1_000_000)]:
            self.sender.send(
                Message(
                    body,
                    id=ulong(7),
                    subject="s",
                    durable=True,
                    properties=properties,
                    inferred=True,
                )
            )
            got = receiver.receive()
            receiver.accept()
            self.assertEqual(
                (got.body, got.id, got.subject, got.durable, got.properties),
                (body, 7, "s", True, properties),
            )

    def test_outcomes(self) -> None:
        unroutable = self.connection.create_sender("/exchanges/amq.direct/nowhere")
        self.assertEqual(
            unroutable.send(Message("x"), error_states=[]).remote_state, Delivery.RELEASED
        )
        self.sender.send(Message("first"))
        receiver = self.connection.create_receiver(self.address)
        self.assertTrue(receiver.receive().first_acquirer)
        for modified in [False, True]:
            receiver.release(delivered=modified)
            self.assertFalse(receiver.receive().first_acquirer)
        receiver.reject()
        self.sender.send(Message("second"))
        self.assertEqual(receiver.receive().body, "second")

    def test_drain(self) -> None:
        for i in range(3):
            self.sender.send(Message(i, durable=True))
        receiver = self.connection.create_receiver(self.address, credit=0, options=AtMostOnce())
        for _ in range(2):  # the queue is empty the second time
            receiver.link.drain(10)
            self.connection.wait(lambda: receiver.link.credit == 0)
            self.assertEqual(receiver.fetcher.has_message, 3)

    def test_dynamic_source_and_anonymous_relay(self) -> None:
        replies = self.connection.create_receiver(None, dynamic=True, options=TemporaryQueue())
        self.connection.create_sender(None).send(
            Message("reply", address=replies.link.remote_source.address)
        )
        self.assertEqual(replies.receive().body, "reply")

    def test_missing_queue(self) -> None:
        with self.assertRaisesRegex(LinkDetached, "amqp:not-found"):
            self.connection.create_receiver("/queues/missing")

    def test_transactions_are_refused(self) -> None:
        link = self.connection.container.create_sender(
            self.connection.conn, None, options=Coordinator()
        )
        session = link.session
        try:
            self.connection.wait(lambda: link.remote_condition or session.remote_condition)
        except ProtonException:
            pass  # the condition is checked below
        self.assertEqual(
            (link.remote_condition or session.remote_condition).name, "amqp:not-implemented"
        )


if __name__ == "__main__":
    unittest.main()
