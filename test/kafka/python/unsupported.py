"""Checks that librdkafka reports features that FireMQ lacks. The test enforces the timeout."""

import sys

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ResourcePatternType,
    ResourceType,
)

ADDRESS, TOPIC = sys.argv[1:]
BASE = {"bootstrap.servers": ADDRESS}


def failure(action):
    try:
        return action()
    except KafkaException as e:
        return e.args[0]


admin = AdminClient(BASE)
acl = AclBinding(
    ResourceType.TOPIC, TOPIC, ResourcePatternType.LITERAL,
    "Group:staff", "*", AclOperation.READ, AclPermissionType.ALLOW,
)
error = failure(admin.create_acls([acl])[acl].result)
assert error.code() == KafkaError.INVALID_REQUEST and "User:NAME" in error.str(), error

consumer = Consumer(BASE | {"group.id": TOPIC, "group.protocol": "consumer"})
consumer.subscribe([TOPIC])
error = failure(lambda: consumer.poll().error())
assert "version not supported" in error.str(), error

producer = Producer(BASE | {"transactional.id": "x" * 256})
error = failure(lambda: producer.init_transactions(20))
assert error.fatal() and "at most 255 bytes" in error.str(), error
print("passed")
