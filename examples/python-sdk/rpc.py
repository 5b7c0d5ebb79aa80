"""RPC with asyncio: the server responds to reply_to and copies the correlation_id."""

import asyncio
import os
import uuid

import firemq

URL = os.environ.get("FIREMQ_URL", "fire://localhost")


async def serve(server: firemq.AsyncClient, requests: firemq.AsyncSubscription) -> None:
    async for request in requests:
        if reply_to := request.properties.reply_to:
            properties = firemq.Properties(correlation_id=request.properties.correlation_id)
            await server.publish("", reply_to, str(int(request.body) ** 2), properties=properties)
        request.ack()


async def call(n: int) -> None:
    async with await firemq.connect_async(URL) as client, asyncio.timeout(20):
        responses = await client.declare_queue(exclusive=True)
        properties = firemq.Properties(reply_to=responses.name, correlation_id=str(uuid.uuid4()))
        await client.publish("", "rpc_queue.py", str(n), properties=properties)
        async for response in await client.subscribe(responses.name, no_ack=True):
            if response.properties.correlation_id == properties.correlation_id:
                print(f" [.] square({n}) = {response.text()}")
                break


async def main() -> None:
    async with await firemq.connect_async(URL) as server:
        await server.declare_queue("rpc_queue.py")
        async with await server.subscribe("rpc_queue.py") as requests:
            serving = asyncio.create_task(serve(server, requests))
            await call(7)
        await serving  # finishes the current request


asyncio.run(main())
