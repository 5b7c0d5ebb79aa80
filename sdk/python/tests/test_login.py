"""SCRAM and compression: the test vectors and the options."""

import ssl
import sys

import pytest
from test_protocol import load

import firemq
from firemq._frames import MAX_DELIVERY, Op, ProtocolError, Splitter, encode, join_frames
from firemq._scram import Scram
from firemq._zstd import Compression


@pytest.mark.parametrize("vector", load("scram.json"), ids=lambda v: v["mech"])
def test_scram_vector(vector):
    scram = Scram(vector["mech"], vector["user"], vector["password"], vector["nonce"])
    assert scram.hello == {"mech": vector["mech"], "data": vector["first"]}
    for old, new in ("SERVERNONCE", ""), (",s=", ",s=é"), ("4096", "100001"):
        with pytest.raises(firemq.ServerError):
            scram.respond(vector["challenge"].replace(old, new))
    assert scram.respond(vector["challenge"]) == vector["proof"]
    scram.verify(vector["signature"])
    with pytest.raises(firemq.ServerError):
        scram.respond(vector["challenge"])


@pytest.fixture
def compression():
    compression = Compression()
    compression.start(MAX_DELIVERY)
    return compression


@pytest.mark.parametrize("vector", load("zstd.json"), ids=lambda v: v["name"])
def test_zstd_vector(compression, vector):
    frames = compression.expand(Splitter().feed(bytes.fromhex(vector["input"])))
    if vector.get("invalid"):
        with pytest.raises(ProtocolError):
            list(frames)
    else:
        assert join_frames(list(frames)).hex() == vector["frames"]


def test_a_secret_is_not_compressed_and_keeps_its_place(compression):
    publish = encode(Op.PUBLISH, {}, bytes(100))
    frames = [publish, encode(Op.UPDATE_SECRET, {"secret": "s" * 100}), publish]
    sent = list(compression.compress(frames))
    assert [frame[0] for frame in sent] == [Op.COMPRESSED, Op.UPDATE_SECRET, Op.COMPRESSED]
    assert list(compression.expand(sent)) == frames


def test_scram_does_not_send_a_new_secret(url, queue):
    with firemq.connect(url, auth="scram", compression="zstd", reconnect=False) as client:
        client.update_secret("wrong")  # the broker would refuse it
        client.publish("", queue, bytes(1000))


def test_invalid_options(broker, url, monkeypatch):
    with pytest.raises(firemq.InvalidError, match="auth must be"):
        firemq.connect(url, auth="")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    with pytest.raises(firemq.InvalidError, match="cannot use SCRAM"):
        firemq.connect(f"fires://{broker['fires']}?auth=scram", tls=tls, certificate_login=True)
    monkeypatch.setitem(sys.modules, "compression", None)
    with pytest.raises(firemq.InvalidError, match=r"built with libzstd"):
        firemq.connect(url, compression="zstd")
