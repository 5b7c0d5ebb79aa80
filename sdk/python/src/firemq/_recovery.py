"""Restores the topology and the subscriptions on a new connection.

An object that is locked or missing is retried by itself, because another reconnection would
requeue the deliveries of every subscription.
"""

import asyncio
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from ._connection import Connection, OnReply
from ._errors import CancelledError, ClosedError, FireError
from ._frames import Frame, Header, Op
from ._options import Reconnect
from ._subscription import Consumer
from ._topology import QueueRecord

if TYPE_CHECKING:
    from ._session import Session

_BATCH = 1024  # requests that are sent before their responses are read
_NOT_FOUND = 404
_LOCKED = 405


@dataclass
class _Step:
    """One object to restore."""

    op: Op
    build: Callable[[], Header]
    failed: Callable[[FireError], object]
    done: OnReply | None = None
    wanted: Callable[[], bool] = lambda: True  # false once the application has removed the object
    may_appear: Callable[[], bool] = lambda: False  # a 404 can end without the application
    reported: bool = False  # the application knows that the binding is missing


class Recovery:
    def __init__(self, session: Session, connection: Connection, policy: Reconnect) -> None:
        self._session = session
        self._topology = session.topology
        self._connection = connection
        self._policy = policy
        # The previous connection keeps its locks until its heartbeat times out.
        patience = max(3 * connection.welcome["heartbeat"], policy.wait)
        self._locked_until = time.monotonic() + patience
        self._undeclared = set(self._topology.queues)  # by original name
        self._refused: list[_Step] = []

    async def run(self) -> None:
        """Try everything once, and leave the retries to a task of the connection."""
        session, topology = self._session, self._topology
        exchanges = topology.exchanges.values()
        await self._send([_Step(Op.DECLARE_EXCHANGE, x.copy, session.report) for x in exchanges])
        # A server-named queue can outlive the connection, and then has the messages of the outage.
        queues = list(topology.queues.values())
        shared = [q for q in queues if not (q.declaration["name"] or q.declaration["exclusive"])]
        await self._send([self._probe(queue) for queue in shared])
        await self._send([self._declare(q) for q in queues if q.original_name in self._undeclared])
        await self._send([self._bind(binding) for binding in topology.bindings()])
        await self._send([self._subscribe(consumer) for consumer in session.consumers.values()])
        if self._refused:
            self._connection.start(self._retry)

    def _probe(self, queue: QueueRecord) -> _Step:
        return _Step(
            Op.DECLARE_QUEUE,
            lambda: {"name": queue.name, "passive": True},
            failed=lambda _: None,
            done=lambda _: self._undeclared.discard(queue.original_name),
        )

    def _declare(self, queue: QueueRecord) -> _Step:
        def done(reply: Frame) -> None:
            self._undeclared.discard(queue.original_name)
            self._topology.rename_queue(queue, reply.header["name"])

        def failed(error: FireError) -> None:
            self._undeclared.discard(queue.original_name)
            self._session.report(error)

        def wanted() -> bool:
            return self._topology.find(queue.original_name) is queue

        return _Step(Op.DECLARE_QUEUE, lambda: queue.declaration, failed, done, wanted)

    def _bind(self, binding: Header) -> _Step:
        return _Step(
            Op.BIND,
            lambda: self._topology.resolve(binding),
            self._session.report,
            wanted=lambda: self._topology.has_binding(binding),
            may_appear=lambda: True,
        )

    def _subscribe(self, consumer: Consumer) -> _Step:
        def failed(error: FireError) -> None:
            self._session.report(error)
            self._session.remove_consumer(consumer, CancelledError(str(error), error.code))

        queue = consumer.queue.original_name
        return _Step(
            Op.SUBSCRIBE,
            consumer.subscribe_request,
            failed,
            consumer.on_subscribed,
            wanted=lambda: not consumer.unsubscribing,
            may_appear=lambda: queue in self._undeclared and queue in self._topology.queues,
        )

    async def _send(self, steps: list[_Step]) -> None:
        connection = self._connection
        for start in range(0, len(steps), _BATCH):
            batch = [step for step in steps[start : start + _BATCH] if step.wanted()]
            # A retry must not follow the request that removes its object.
            if connection.awaits(Op.UNBIND, Op.DELETE_QUEUE):
                self._refused += batch
                continue
            replies = [connection.request(step.op, step.build(), step.done) for step in batch]
            for step, reply in zip(batch, replies, strict=True):
                result = await reply
                if isinstance(result, ClosedError):
                    raise result
                if isinstance(result, FireError) and step.wanted():
                    self._on_refusal(step, result)

    def _on_refusal(self, step: _Step, error: FireError) -> None:
        locked = error.code == _LOCKED and time.monotonic() < self._locked_until
        if not (locked or (error.code == _NOT_FOUND and step.may_appear())):
            step.failed(error)
            return
        if step.op == Op.BIND and not locked and not step.reported:  # a lock is expected to end
            step.reported = True
            self._session.report(error)
        self._refused.append(step)

    async def _retry(self) -> None:
        delay = 0.0
        while self._refused:
            delay = max(self._policy.min_delay, min(2 * delay, self._policy.max_delay))
            await asyncio.sleep(delay)
            steps, self._refused = self._refused, []
            await self._send(steps)
