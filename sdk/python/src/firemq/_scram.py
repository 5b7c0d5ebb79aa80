"""The client side of SCRAM (RFC 5802), without SASLprep and channel binding."""

import binascii
import hashlib
import hmac
import re
import secrets
from base64 import b64decode, b64encode

from ._errors import ServerError

_CHALLENGE = re.compile(r"r=([^,]+),s=([^,]+),i=([0-9]{1,6})")
# Fewer iterations would help a false broker to guess the password, and more would stall the client.
_ITERATIONS = range(4096, 100_001)


class Scram:
    """One login."""

    def __init__(self, auth: str, user: str, password: str, nonce: str = "") -> None:
        bits = 512 if auth == "scram-sha-512" else 256
        name = user.replace("=", "=3D").replace(",", "=2C")
        self._hash = f"sha{bits}"
        self._password = password
        self._nonce = nonce or secrets.token_urlsafe(18)
        self._first = f"n={name},r={self._nonce}"
        self._signature = b""  # known after the challenge
        self.hello = {"mech": f"scram-sha-{bits}", "data": f"n,,{self._first}"}

    def respond(self, challenge: str) -> str:
        parts = _CHALLENGE.fullmatch(challenge)
        if parts is None or self._signature:
            raise _unverified()
        nonces, salt, iterations = parts[1], parts[2], int(parts[3])
        extended = nonces.startswith(self._nonce) and nonces != self._nonce
        if not extended or iterations not in _ITERATIONS:
            raise _unverified()
        try:
            raw_salt = b64decode(salt.encode(), validate=True)
        except binascii.Error:
            raise _unverified() from None
        salted = hashlib.pbkdf2_hmac(self._hash, self._password.encode(), raw_salt, iterations)
        final = f"c=biws,r={nonces}"
        transcript = f"{self._first},{challenge},{final}".encode()
        client_key = hmac.digest(salted, b"Client Key", self._hash)
        server_key = hmac.digest(salted, b"Server Key", self._hash)
        mask = hmac.digest(hashlib.new(self._hash, client_key).digest(), transcript, self._hash)
        proof = bytes(a ^ b for a, b in zip(client_key, mask, strict=True))
        self._signature = b"v=" + b64encode(hmac.digest(server_key, transcript, self._hash))
        return f"{final},p={b64encode(proof).decode()}"

    def verify(self, signature: str) -> None:
        if not (self._signature and hmac.compare_digest(self._signature, signature.encode())):
            raise _unverified()


def _unverified() -> ServerError:
    return ServerError("ACCESS_REFUSED - the broker failed SCRAM verification", 403, True)
