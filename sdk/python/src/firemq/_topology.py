"""The declarations to restore after a reconnection."""

from dataclasses import dataclass, field

from ._frames import Header, decode, encode


@dataclass
class QueueRecord:
    declaration: Header  # its name is empty for a server-named queue
    original_name: str
    name: str
    later_names: list[str] = field(default_factory=list)


class Queue:
    """A declared queue, with its message and consumer counts at that time."""

    def __init__(self, record: QueueRecord, messages: int, consumers: int) -> None:
        self._record = record
        self.messages = messages
        self.consumers = consumers

    @property
    def name(self) -> str:
        """The current name. A server-named queue can get a new one after a reconnection."""
        return self._record.name

    def __repr__(self) -> str:
        return f"<Queue {self.name!r} messages={self.messages} consumers={self.consumers}>"


def _binding_key(binding: Header) -> str:
    return repr(binding | {"args": sorted(binding["args"].items())})


class Topology:
    def __init__(self) -> None:
        self.exchanges: dict[str, Header] = {}
        self.queues: dict[str, QueueRecord] = {}  # by original name
        self._renamed: dict[str, QueueRecord] = {}  # by each later name
        self._bindings: dict[str, Header] = {}  # these refer to queues by original name

    def find(self, name: str) -> QueueRecord:
        """Return the queue's record, or a detached one if this client did not declare it."""
        return self.queues.get(name) or self._renamed.get(name) or QueueRecord({}, name, name)

    def add_queue(self, declaration: Header, name: str) -> None:
        record = self.find(name)
        if record.declaration.get("name") != "":
            record.declaration = declaration
        self.queues[record.original_name] = record

    def rename_queue(self, record: QueueRecord, name: str) -> None:
        if name != record.name:
            record.name = name
            record.later_names.append(name)
            self._renamed[name] = record

    def remove_queue(self, record: QueueRecord) -> None:
        self.queues.pop(record.original_name, None)
        for name in record.later_names:
            self._renamed.pop(name, None)
        self._remove_bindings("queue", record.original_name)

    def remove_exchange(self, name: str) -> None:
        self.exchanges.pop(name, None)
        self._remove_bindings("exchange", name)
        self._remove_bindings("to_exchange", name)

    def set_binding(self, binding: Header, bound: bool) -> None:
        key = _binding_key(binding)
        if bound:
            self._bindings[key] = binding
        else:
            self._bindings.pop(key, None)

    def resolve(self, binding: Header) -> Header:
        return binding | {"queue": self.find(binding["queue"]).name}

    def bindings(self) -> list[Header]:
        return list(self._bindings.values())

    def has_binding(self, binding: Header) -> bool:
        return _binding_key(binding) in self._bindings

    def resolve_aliases(self, publish: bytes) -> bytes:
        """Replace the former name of a server-named queue in the routing key and in reply_to."""
        frame = decode(publish) if self._renamed and b"amq.gen-" in publish else None
        if frame is None:
            return publish
        header, props = frame.header, frame.header["props"]
        if not header["exchange"]:
            header["key"] = self.find(header["key"]).name
        if "reply_to" in props:
            props["reply_to"] = self.find(props["reply_to"]).name
        return encode(*frame)

    def _remove_bindings(self, end: str, name: str) -> None:
        if name:
            self._bindings = {key: b for key, b in self._bindings.items() if b[end] != name}
