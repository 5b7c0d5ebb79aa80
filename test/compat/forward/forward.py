"""Forwarders for test/cluster/forwarders_test.go: forward.py CLIENT QUEUE."""

import asyncio
import contextlib
import os
import sys
import time

import aio_pika
import kombu
import kombu.mixins
import pika

URL, QUEUE = os.environ["AMQP_URL"], sys.argv[2]


def with_pika():
    """With pika, the caller reconnects."""
    while True:
        with contextlib.suppress(pika.exceptions.AMQPError, OSError):
            channel = pika.BlockingConnection(pika.URLParameters(URL)).channel()
            for method, properties, body in channel.consume(QUEUE):
                if "hold" not in (properties.headers or {}) or method.redelivered:
                    channel.basic_publish("", "forwarded", body)
                    channel.basic_ack(method.delivery_tag)
        time.sleep(0.1)


async def with_aio_pika():
    connection = await aio_pika.connect_robust(URL, reconnect_interval=0.1)
    channel = await connection.channel()

    async def forward(message):
        if "hold" not in message.headers or message.redelivered:
            await channel.default_exchange.publish(aio_pika.Message(message.body), "forwarded")
            await message.ack()

    queue = await channel.declare_queue(QUEUE, passive=True)
    await queue.consume(forward)
    await asyncio.Future()


class WithKombu(kombu.mixins.ConsumerMixin):
    connection = kombu.Connection(URL)

    def get_consumers(self, consumer, _):
        return [consumer([kombu.Queue(QUEUE, no_declare=True)], on_message=self.forward)]

    def forward(self, message):
        if "hold" not in message.headers or message.delivery_info["redelivered"]:
            kombu.Producer(message.channel).publish(message.body, routing_key="forwarded")
            message.ack()


clients = {
    "pika": with_pika,
    "aio-pika": lambda: asyncio.run(with_aio_pika()),
    "kombu": WithKombu().run,
}
clients[sys.argv[1]]()
