"""The blocking interface, which runs the asyncio client on a background thread."""

import asyncio
import atexit
import builtins
import dataclasses
import functools
import os
import threading
from collections.abc import Callable, Coroutine, Iterable
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import suppress
from queue import SimpleQueue
from typing import Any, Concatenate, Self, Unpack

from ._client import AsyncClient, BaseClient
from ._errors import ClosedError, InvalidError, TimeoutError
from ._message import Delivery, Message, encode_publish
from ._options import CALLBACKS, ConnectOptions, Settings
from ._publisher import Window
from ._session import Session, log
from ._subscription import AsyncSubscription
from ._values import check_int

type _Job[T] = Callable[[], Coroutine[Any, Any, T]]


class _Runner:
    """The process's I/O thread. It never stops, so no call can race with its shutdown."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self._lock = threading.Lock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread: threading.Thread | None = None

    def _running_loop(self) -> asyncio.AbstractEventLoop:
        if self._loop:
            return self._loop
        with self._lock:
            if self._loop is None:
                self._loop = loop = asyncio.new_event_loop()
                self._thread = threading.Thread(target=loop.run_forever, name="firemq", daemon=True)
                self._thread.start()
            return self._loop

    def submit[T](self, job: _Job[T], timeout: float | None = None) -> Future[T]:
        return asyncio.run_coroutine_threadsafe(_limited(job, timeout), self._running_loop())

    def check_may_block(self) -> None:
        if threading.current_thread() is self._thread:
            raise InvalidError("a blocking call in a future's callback would deadlock")

    def run[T](
        self, job: _Job[T], timeout: float | None = None, undo: Callable[[T], None] | None = None
    ) -> T:
        """undo receives a result that the caller missed, for example by KeyboardInterrupt."""
        self.check_may_block()
        loop = self._running_loop()
        task: asyncio.Task[T] | None = None
        # A Future has a lock, on which a signal handler that uses the client could deadlock.
        done: SimpleQueue[asyncio.Task[T]] = SimpleQueue()

        def start() -> None:
            nonlocal task
            task = loop.create_task(_limited(job, timeout))
            task.add_done_callback(done.put)

        def abandon() -> None:
            if task is None or task.cancel() or task.cancelled():
                return
            if task.exception() is None and undo:
                undo(task.result())

        try:
            loop.call_soon_threadsafe(start)
            return done.get().result()
        except BaseException:
            loop.call_soon_threadsafe(abandon)
            raise


async def _limited[T](job: _Job[T], timeout: float | None) -> T:
    if timeout is None:
        return await job()
    try:
        async with asyncio.timeout(timeout):
            return await job()
    except builtins.TimeoutError:
        raise TimeoutError(f"the call exceeded call_timeout of {timeout} s") from None


_runner = _Runner()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_runner.reset)


def connect(
    url: str = "fire://localhost",
    *,
    call_timeout: float | None = None,
    **options: Unpack[ConnectOptions],
) -> Client:
    """Connect to the first reachable host of a URL such as fire://user:password@a,b:5683/vhost.

    call_timeout limits the wait for each response or confirm, in seconds.
    """
    if call_timeout is not None and not call_timeout > 0:
        raise InvalidError("call_timeout must be a positive number of seconds, or None")
    # Callbacks get their own thread, so that they can block and use the client.
    executor = ThreadPoolExecutor(1, "firemq-callback")
    settings = Settings(**options)
    callbacks: dict[str, Any] = {
        name: functools.partial(_defer, executor, callback)
        for name in CALLBACKS
        if (callback := getattr(settings, name))
    }

    async def open_session() -> Session:
        session = Session(url, dataclasses.replace(settings, **callbacks))
        await session.open()
        return session

    return Client(_runner.run(open_session), call_timeout, executor)


def _defer(executor: ThreadPoolExecutor, callback: Callable[..., object], *args: object) -> None:
    def invoke() -> None:
        try:
            callback(*args)
        except Exception:
            log.exception("callback %r failed", callback)

    with suppress(RuntimeError):  # the client or the interpreter has shut down
        executor.submit(invoke)


def _blocking[**P, T](
    method: Callable[Concatenate[AsyncClient, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[Client, P], T]:
    @functools.wraps(method)
    def call(self: Client, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return self._run(lambda: method(self._async, *args, **kwargs), self._call_timeout)

    return call


def _blocking_subscription[**P](
    method: Callable[Concatenate[Client, P], AsyncSubscription],
) -> Callable[Concatenate[Client, P], Subscription]:
    @functools.wraps(method)
    def call(self: Client, /, *args: P.args, **kwargs: P.kwargs) -> Subscription:
        return Subscription(self, method(self, *args, **kwargs))

    return call


class Client(BaseClient):
    """A thread-safe connection that recovers automatically. Create it with connect()."""

    def __init__(
        self, session: Session, call_timeout: float | None, callbacks: ThreadPoolExecutor
    ) -> None:
        super().__init__(session)
        self._async = AsyncClient(session)
        self._call_timeout = call_timeout
        self._callbacks = callbacks
        atexit.register(self.close)  # sends the last acks of a program that does not call close()

    declare_exchange = _blocking(AsyncClient.declare_exchange)
    delete_exchange = _blocking(AsyncClient.delete_exchange)
    declare_queue = _blocking(AsyncClient.declare_queue)
    delete_queue = _blocking(AsyncClient.delete_queue)
    purge_queue = _blocking(AsyncClient.purge_queue)
    bind_queue = _blocking(AsyncClient.bind_queue)
    unbind_queue = _blocking(AsyncClient.unbind_queue)
    bind_exchange = _blocking(AsyncClient.bind_exchange)
    unbind_exchange = _blocking(AsyncClient.unbind_exchange)
    publish = _blocking(AsyncClient.publish)
    subscribe = _blocking_subscription(_blocking(AsyncClient.subscribe))
    get = _blocking(AsyncClient.get)
    commit_offset = _blocking(AsyncClient.commit_offset)
    update_secret = _blocking(AsyncClient.update_secret)

    def publish_nowait(self, message: Message) -> Future[None]:
        """Queue a message and return the future of its confirm. Messages keep their order."""
        return self._submit(encode_publish(message))

    def publish_all(self, messages: Iterable[Message], *, window: int = 1000) -> int:
        """Publish with up to `window` unconfirmed messages, and return the number of messages.

        On a failure, stop reading messages, wait for those in flight, and raise that failure.
        """
        _runner.check_may_block()
        pending: Window[Future[None]] = Window(window, self._session.settings)
        try:
            for message in messages:  # in the caller's thread, because an iterator may block
                frame = encode_publish(message)
                while pending and (pending.oldest().done() or not pending.has_room(frame)):
                    pending.pop().result()
                pending.push(self._submit(frame), frame)
            while pending:
                pending.pop().result()
        except Exception:
            while pending:
                pending.pop().exception()
            raise
        finally:
            while pending:
                pending.pop().cancel()
        return pending.total

    def close(self) -> None:
        """Send pending acks and disconnect. Unfinished calls and publishes raise ClosedError."""
        atexit.unregister(self.close)
        if os.getpid() == self._session.pid:  # a child must not close its parent's connection
            self._run(self._async.close)
            self._callbacks.shutdown(wait=False)

    def wait_closed(self) -> ClosedError | None:
        """Wait until the client is permanently closed. Return the reason, or None after close()."""
        return self._run(self._async.wait_closed)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def _run[T](self, job: _Job[T], timeout: float | None = None) -> T:
        self._session.check_process()
        return _runner.run(job, timeout)

    def _submit(self, frame: bytes) -> Future[None]:
        async def publish() -> None:
            self._session.check_open()
            await self._session.publisher.submit(frame)

        self._session.check_open()
        return _runner.submit(publish, self._call_timeout)


class Subscription:
    """Receives the messages of a queue, across reconnections.

    Iteration ends after unsubscribe() or the client's close(). Leaving a `with` block
    unsubscribes. Several threads may share a subscription; each message goes to one of them.
    """

    def __init__(self, client: Client, subscription: AsyncSubscription) -> None:
        self._client = client
        self._async = subscription
        subscription._handlers_on_loop = False

    @property
    def queue(self) -> str:
        """The queue's current name."""
        return self._async.queue

    def receive(self, timeout: float | None = None) -> Delivery | None:
        """Wait for a message, or return None after unsubscribe(). A timeout loses no message."""
        return self._take(lambda: self._async.receive(timeout))

    def handle(self, handler: Callable[[Delivery], object], *, concurrency: int = 1) -> None:
        """Call handler for each message until the subscription ends. The handler must settle it.

        The calling thread is one of `concurrency` workers. If a handler raises, handle()
        unsubscribes, waits for the other handlers and re-raises.
        """
        failures: list[BaseException] = []

        def work() -> None:
            try:
                while not failures and (delivery := next(self, None)):
                    handler(delivery)
            except BaseException as error:
                failures.append(error)
                self.unsubscribe()

        with ThreadPoolExecutor(check_int(concurrency, "concurrency", 1), "firemq-handler") as pool:
            workers = [pool.submit(work) for _ in range(concurrency - 1)]
            work()
            wait(workers)
        if failures:
            raise failures[0]

    def unsubscribe(self) -> None:
        """Stop and requeue buffered messages. With no_ack, those can still be received."""
        self._client._run(self._async.unsubscribe, self._client._call_timeout)

    def stop(self) -> None:
        """Unsubscribe without waiting. It is safe in a signal handler and from any thread."""
        self._async.stop()

    def _take[D: Delivery | None](self, job: _Job[D]) -> D:
        self._client._session.check_process()
        return _runner.run(job, undo=self._async._consumer.put_back)

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Delivery:
        try:
            return self._take(self._async.__anext__)
        except StopAsyncIteration:
            raise StopIteration from None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.unsubscribe()
