"""The protocol's test vectors, and seeded fuzzing of the frame and URL parsers."""

import json
import random
from pathlib import Path

import pytest

import firemq
from firemq._frames import FIXED, Op, ProtocolError, Splitter, decode, encode
from firemq._message import encode_publish
from firemq._url import parse_urls


def load(name):
    def literal(value):
        if "$bin" in value:
            return bytes.fromhex(value["$bin"])
        return int(value["$int"]) if "$int" in value else value

    path = Path(__file__).parents[3] / "spec" / "test-vectors" / name
    return json.loads(path.read_bytes(), object_hook=literal)


FRAMES = load("frames.json")


def nonzero(header):
    return {k: v for k, v in header.items() if v or (k == "offset" and v == 0)}


@pytest.mark.parametrize("vector", FRAMES, ids=lambda v: v["name"])
def test_frame_vector(vector):
    data = bytes.fromhex(vector["frame"])
    frame = decode(data[4:])
    assert frame.op == vector["op"] == Op[vector["op_name"].upper()]
    assert nonzero(frame.header) == nonzero(vector["header"])
    assert frame.payload.hex() == vector["payload"]
    assert decode(encode(*frame)) == frame
    for cut in range(len(data)):
        splitter = Splitter()
        assert list(splitter.feed(data[:cut])) == []
        assert list(splitter.feed(data[cut:] + data)) == [data[4:]] * 2


@pytest.mark.parametrize("vector", load("errors.json"), ids=lambda v: v["name"])
def test_error_vector_is_neither_decoded_nor_published(vector):
    with pytest.raises((ProtocolError, firemq.InvalidError)):
        (data,) = Splitter().feed(bytes.fromhex(vector["frame"]))
        op, h, body = decode(data)
        assert op == Op.PUBLISH
        props = firemq.Properties(**h["props"])
        encode_publish(firemq.Message("", h["key"], body, properties=props, headers=h["headers"]))


def test_later_protocol_versions_are_ignored():
    assert decode(FIXED.pack(0x7F, 0) + b"payload") is None
    header = b"\x83\xa1x\x81\x80\x01\xa1y\xd4\xff\x00\xa3rid\x07"  # map as key, invalid timestamp
    assert decode(FIXED.pack(Op.OK, len(header)) + header).header["rid"] == 7


def test_fuzz_frames():
    rng, rejected = random.Random(1), 0
    for _ in range(20_000):
        data = bytearray.fromhex(rng.choice(FRAMES)["frame"])
        for _ in range(rng.randint(1, 3)):
            data[rng.randrange(len(data))] = rng.randrange(256)
        try:
            for frame in Splitter().feed(data):
                decode(frame)
        except ProtocolError:
            rejected += 1
    assert 1000 < rejected < 19_000


def test_urls():
    first, second = parse_urls("fires://a%40b:p%2C%2F@[::1],b:1/x%2Fy")
    assert (str(first), str(second)) == ("fires://[::1]:5674", "fires://b:1")
    assert (second.user, second.password, second.vhost) == ("a@b", "p,/", "x/y")
    (web,) = parse_urls("wss://h?vhost=dev")
    assert (str(web), web.user, web.vhost) == ("wss://h:15671/fire", "guest", "dev")


def test_fuzz_urls_errors_hide_the_password():
    rng = random.Random(1)
    for _ in range(5000):
        noise = "".join(rng.choices("/:@,[]%?#&=1aé \n", k=rng.randrange(8)))
        try:
            addresses = parse_urls(f"{rng.choice(['fire', 'ws', 'amqp'])}://u:secret@h{noise}")
        except firemq.InvalidError as error:
            assert "secret" not in str(error)
        else:
            assert all(a.host and a.port and "secret" not in repr(a) for a in addresses)
