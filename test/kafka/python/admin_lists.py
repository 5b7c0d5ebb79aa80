"""Pages through partitions and lists resources with kafka-python. The test enforces the timeout."""

import sys

from kafka import KafkaAdminClient

ADDRESS, TOPIC = sys.argv[1:]


def pages(admin):
    cursor = None
    while True:
        page = admin.describe_topic_partitions([TOPIC], response_partition_limit=2, cursor=cursor)
        yield [p["partition_index"] for p in page["topics"][0]["partitions"]]
        cursor = page["next_cursor"]
        if cursor is None:
            return


# With a fixed version, the client does not ask which requests the broker supports.
for settings in {}, {"api_version": (4, 2)}:
    admin = KafkaAdminClient(bootstrap_servers=ADDRESS, **settings)
    got = list(pages(admin))
    assert got == [[0, 1], [2]], got
    resources = admin.list_config_resources()
    assert TOPIC in resources["topic"] and resources["broker"] == ["1"], resources
    assert list(admin.list_config_resources(["topic"])) == ["topic"]
    admin.close()
print("passed")
