"""The pika and Celery workers of clients_linux_test.go."""

import contextlib
import os
import random
import sys
import threading
import time

import celery
import kombu
import pika

URL, GATE, QUEUE = os.environ["AMQP_URL"], os.environ["GATE"], sys.argv[1]
ARGUMENTS = {"x-group-by": "header:customer", "x-max-unacked": 5}
JOBS = [(key, f"{key} {number}") for key in "abcd" for number in range(30)]
WORKERS = 6


def process(job):
    while job.endswith(" 15") and not os.path.exists(GATE):
        time.sleep(0.02)
    time.sleep(random.random() / 100)
    os.write(1, f"{job}\n".encode())


def pika_worker():
    while True:
        with contextlib.suppress(pika.exceptions.AMQPError, OSError):
            channel = pika.BlockingConnection(pika.URLParameters(URL)).channel()
            channel.basic_qos(prefetch_count=1)
            for method, _, body in channel.consume(QUEUE):
                process(body.decode())
                channel.basic_ack(method.delivery_tag)
        time.sleep(0.1)


def with_pika():
    with pika.BlockingConnection(pika.URLParameters(URL)) as connection:
        channel = connection.channel()
        channel.queue_declare(QUEUE, durable=True, arguments=ARGUMENTS)
        channel.confirm_delivery()
        for key, job in JOBS:
            properties = pika.BasicProperties(delivery_mode=2, headers={"customer": key})
            channel.basic_publish("", QUEUE, job, properties)
    for _ in range(WORKERS):
        threading.Thread(target=pika_worker).start()


def with_celery():
    app = celery.Celery(broker=URL)
    app.conf.update(
        task_queues=[kombu.Queue(QUEUE, queue_arguments=ARGUMENTS)],
        task_acks_late=True,
        broker_transport_options={"confirm_publish": True},
    )
    task = app.task(name="process")(process)
    for key, job in JOBS:
        task.apply_async([job], headers={"customer": key})
    options = [f"--concurrency={WORKERS}", "--without-mingle", "--without-gossip"]
    app.worker_main(["--quiet", "worker", *options])


{"pika": with_pika, "celery": with_celery}[QUEUE]()
