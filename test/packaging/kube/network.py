"""The node's private network, and the namespaces that a pod's containers share."""

import ctypes
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

CLONE_NEWNET = 0x40000000
SUBNET = "10.244.0"
# /proc belongs to the test's PID namespace, so it gives the ID under which the test sees the shell.
PRINT_PID = "read -r pid _ </proc/self/stat; echo $pid"


def ip(commands: str, *prefix: str) -> None:
    subprocess.run([*prefix, "ip", "-batch", "-"], input=commands, text=True, check=True)


@contextmanager
def private_network() -> Iterator[None]:
    """Moves this thread, and the threads and processes that it starts, into a new network."""
    libc = ctypes.CDLL(None, use_errno=True)

    def check(result: int) -> None:
        if result != 0:
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))

    with open("/proc/thread-self/ns/net") as original:
        check(libc.unshare(CLONE_NEWNET))
        try:
            ip(f"""link set lo up
                link add name pods address 02:00:00:00:00:01 type bridge
                address add {SUBNET}.1/24 dev pods
                link set pods up
            """)
            yield
        finally:
            check(libc.setns(original.fileno(), CLONE_NEWNET))


class Sandbox:
    """The network, UTS and PID namespaces of one pod.

    Their first process reads a pipe, so the pod ends with the test's process, even if it is killed.
    """

    def __init__(self, hostname: str, number: int) -> None:
        self.address = f"{SUBNET}.{number}"
        script = f"hostname {hostname}; {PRINT_PID}; exec cat"
        self.process = subprocess.Popen(
            ["unshare", "--net", "--uts", "--pid", "--fork", "sh", "-ec", script],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        self.pid = self.process.stdout.readline().strip()
        self.link = f"pod{self.pid}"
        # An address keeps its MAC address, so that no neighbour has a stale entry for it.
        mac = f"02:00:00:00:00:{number:02x}"
        ip(f"""link add name {self.link} type veth peer name eth0 address {mac} netns {self.pid}
            link set {self.link} master pods up
        """)
        inside = f"link set lo up\naddress add {self.address}/24 dev eth0\nlink set eth0 up\n"
        ip(inside, "nsenter", "--target", self.pid, "--net")

    def close(self) -> None:
        # The open namespace keeps the link up until the killed processes have closed their sockets.
        with open(f"/proc/{self.pid}/ns/net"):
            self.process.communicate()
            ip(f"link delete {self.link}\n")
