"""A forwarder for test/cluster/forwarders_test.go that uses Qpid Proton's own reconnection."""

import os
import sys
from typing import Any

from proton.handlers import MessagingHandler
from proton.reactor import Backoff, Container


class Forwarder(MessagingHandler):
    def on_start(self, event: Any) -> None:
        # Proton stops reading after a forced close, and reconnects only at its idle timeout.
        url, backoff = os.environ["AMQP_URL"], Backoff(initial=0.1, max_delay=0.2)
        connection = event.container.connect(url, reconnect=backoff, heartbeat=1)
        self.sender = event.container.create_sender(connection, "/queues/forwarded")
        event.container.create_receiver(connection, "/queues/" + sys.argv[1])

    def on_message(self, event: Any) -> None:
        if "hold" in (event.message.properties or {}) and event.message.first_acquirer:
            return
        self.sender.send(event.message)
        self.accept(event.delivery)


Container(Forwarder(auto_accept=False)).run()
