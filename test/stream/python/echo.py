"""An echo client (see reconnect_test.go) that relies on rstream's recovery."""

import asyncio
import sys

import rstream
from rstream.recovery import RecoveryStrategy

PORT, STREAM = int(sys.argv[1]), sys.argv[2]
TIMEOUT = 2


async def retry(operation):
    while True:
        try:
            return await operation()
        except Exception as error:
            print(repr(error), file=sys.stderr)
            await asyncio.sleep(0.1)


class Prompt(RecoveryStrategy):
    """The default strategy waits for up to nine seconds."""

    async def recover(self, entity, stream, error, attempt, recovery_fun):
        async def once():
            # Without on_close_event, a producer would reuse a closed metadata connection.
            await entity.stream_exists(stream, on_close_event=True)
            await entity.clean_list(stream)
            await recovery_fun()

        await retry(once)


async def main():
    options = {"username": "guest", "password": "guest", "recovery_strategy": Prompt()}
    producer = rstream.Producer("127.0.0.1", PORT, **options)
    consumer = rstream.Consumer("127.0.0.1", PORT, **options)
    await consumer.subscribe(STREAM, lambda body, _: print(body.decode(), flush=True))
    # Rely on rstream's own timeouts: after a cancelled call, rstream can reuse a closed connection
    # or a publisher without handlers. The subscription above is not retried, and keeps the default.
    rstream.constants.DEFAULT_REQUEST_TIMEOUT = TIMEOUT
    while line := await asyncio.to_thread(sys.stdin.readline):
        await retry(lambda: producer.send_wait(STREAM, line.strip().encode(), timeout=TIMEOUT))


asyncio.run(main())
