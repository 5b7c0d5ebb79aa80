"""Conformance driver for the Python SDK. Usage: driver.py asyncio|blocking"""

import asyncio
import base64
import inspect
import json
import os
import ssl
import sys
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Any

import firemq

Json = dict[str, Any]
FEATURES = ["reconnect", "streams", "contract", "workers", "scram", "zstd"]


async def resolve(result: Any) -> Any:
    """Both interfaces have the same methods; only the asyncio results need awaiting."""
    return await result if inspect.isawaitable(result) else result


def to_base64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def describe(delivery: firemq.Delivery) -> Json:
    text = delivery.text()
    return {
        "body": text if text.encode() == delivery.body else None,
        "body_base64": to_base64(delivery.body),
        "exchange": delivery.exchange,
        "routing_key": delivery.key,
        "redelivered": delivery.redelivered,
        "tag": str(delivery.tag or ""),
        "offset": delivery.offset,
        "properties": {k: v for k, v in vars(delivery.properties).items() if v is not None},
        "headers": delivery.headers,
    }


class Driver:
    def __init__(self, interface: str) -> None:
        self.connect: Any = {"asyncio": firemq.connect_async, "blocking": firemq.connect}[interface]
        self.client: Any = None
        self.subscriptions: Json = {}
        self.errors: list[firemq.FireError] = []

    async def execute(self, op: str, fields: Json) -> Json:
        client = self.client
        match op:
            case "info":
                sdk = {"name": "firemq-python", "version": firemq.__version__, "lang": "python"}
                return {**sdk, "features": FEATURES}
            case "errors":
                errors = [self.errors.pop(0) for _ in range(len(self.errors))]
                return {"errors": [{"code": e.code, "message": str(e)} for e in errors]}
            case "close":
                if client:
                    await resolve(client.close())
            case "connect":
                await self.execute("close", {})
                self.subscriptions, self.errors = {}, []
                if fields["url"].startswith(("fires:", "wss:")):
                    fields["tls"] = ssl.create_default_context(cafile=os.getenv("FIREMQ_CA_FILE"))
                self.client = await resolve(self.connect(**fields, on_error=self.errors.append))
                return {"conn_id": self.client.connection_id}
            case _ if client is None:
                raise firemq.ClosedError("not connected")
            case "declare_exchange" | "delete_exchange":
                await resolve(getattr(client, op)(**fields))
            case "declare_queue":
                queue = await resolve(client.declare_queue(**fields))
                return {name: getattr(queue, name) for name in ("name", "messages", "consumers")}
            case "delete_queue" | "purge_queue":
                return {"messages": await resolve(getattr(client, op)(**fields))}
            case "bind" | "unbind":
                bind = getattr(client, op + ("_queue" if fields["queue"] else "_exchange"))
                target = fields["queue"] or fields["to_exchange"]
                await resolve(bind(target, fields["exchange"], fields["key"], args=fields["args"]))
            case "publish" | "publish_bytes":
                if op == "publish_bytes":
                    fields["body"] = base64.b64decode(fields.pop("body_base64"))
                fields["properties"] = firemq.Properties(**fields["properties"])
                await resolve(client.publish(**fields))
            case "publish_many":
                return {"confirmed": await self.publish_many(**fields)}
            case "subscribe" | "subscribe_stream":
                match fields.get("offset"):
                    case {"ts": millis}:
                        fields["offset"] = datetime.fromtimestamp(millis / 1000, UTC)
                    case {"age": seconds}:
                        fields["offset"] = timedelta(seconds=seconds)
                sub, fields["consumer_name"] = fields.pop("sub"), fields.pop("name", "")
                self.subscriptions[sub] = await resolve(client.subscribe(**fields))
            case "commit_offset":
                await resolve(client.commit_offset(fields.pop("queue"), **fields))
            case "next":
                return await self.receive(**fields)
            case "work":
                return await self.work(**fields)
            case "unsubscribe":
                await resolve(self.subscriptions[fields["sub"]].unsubscribe())
            case "ack" | "nack":
                getattr(client, op)(int(fields.pop("tag")), **fields)
            case "get":
                if delivery := await resolve(client.get(**fields)):
                    return {"message": describe(delivery), "remaining": delivery.remaining}
                return {"message": None, "remaining": 0}
            case _:
                raise firemq.InvalidError(f"unknown op {op}")
        return {}

    async def publish_many(self, count: int, body: str, **fields: Any) -> int:
        messages = (firemq.Message(body=f"{body}-{n}", **fields) for n in range(count))
        for future in [self.client.publish_nowait(message) for message in messages]:
            try:
                await resolve(future)
                future.result()
            except firemq.NackedError:
                count -= 1
        return count

    async def work(self, sub: str, count: int, stop: str) -> Json:
        subscription = self.subscriptions[sub]
        blocking = isinstance(subscription, firemq.Subscription)
        sizes: list[int] = []

        async def handler(delivery: firemq.Delivery) -> None:
            sizes.append(len(delivery.body))
            if len(sizes) == count:
                if stop == "unsubscribe":
                    await resolve(subscription.unsubscribe())
                elif blocking:
                    subscription.stop()
                else:
                    worker.cancel()
            delivery.ack()

        if blocking:
            for delivery in subscription:
                await handler(delivery)
        else:
            worker = asyncio.create_task(subscription.handle(handler))
            with suppress(asyncio.CancelledError):
                await worker
        return {"handled": len(sizes), "bytes": sum(sizes)}

    async def receive(self, sub: str, timeout_ms: int) -> Json:
        try:
            delivery = await resolve(self.subscriptions[sub].receive(timeout_ms / 1000))
        except firemq.TimeoutError:
            return {"message": None}
        except firemq.CancelledError:
            delivery = None
        return {"message": describe(delivery)} if delivery else {"message": None, "cancelled": True}


def write_reply(reply: Json) -> None:
    # With PYTHONUNBUFFERED set, sys.stdout silently drops the rest of an interrupted write.
    with open(sys.stdout.fileno(), "w", encoding="ascii", closefd=False) as out:
        print(json.dumps(reply, default=to_base64), file=out)


async def main() -> None:
    driver = Driver(sys.argv[1])
    while line := await asyncio.to_thread(sys.stdin.buffer.readline):
        fields = json.loads(line)
        reply = {"id": fields.pop("id")}
        try:
            reply |= {"ok": True, "result": await driver.execute(fields.pop("op"), fields)}
        except firemq.FireError as e:
            reply |= {"ok": False, "error": {"kind": e.kind, "code": e.code, "message": str(e)}}
        write_reply(reply)
    await driver.execute("close", {})


if __name__ == "__main__":
    asyncio.run(main())
