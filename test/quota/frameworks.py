"""The Celery and Dramatiq programs of frameworks_linux_test.go.

Each chain has two tasks on one queue, with 50 kB and 1 kB. The second prints the chain's number.
"""

import os
import sys
import time

import celery
import dramatiq
from dramatiq.brokers.rabbitmq import RabbitmqBroker

URL, CHAINS = os.environ["AMQP_URL"], int(os.environ["CHAINS"])
DOCUMENT = "x" * 50_000


def summarize(number, document):
    time.sleep(0.05)  # the workers are slower than the client, which fills the vhost
    return [number, document[:1000]]


def report(summary):
    os.write(1, f"{summary[0]}\n".encode())
    return summary[0]


def with_celery(role):
    app = celery.Celery(broker=URL, backend="rpc://")
    app.conf.update(task_acks_late=True, broker_transport_options={"confirm_publish": True})
    first, second = app.task(name="summarize")(summarize), app.task(name="report")(report)
    if role == "worker":
        app.worker_main(["--quiet", "worker", "--concurrency=4"])
        return
    results = [celery.chain(first.s(number, DOCUMENT), second.s())() for number in range(CHAINS)]
    follow = 2 * CHAINS < 1000  # Celery looks for a parent among at most 1,000 waiting results
    values = [result.get(follow_parents=follow) for result in results]
    print(sum(value == number for number, value in enumerate(values)), flush=True)


def with_dramatiq(role):
    broker = RabbitmqBroker(url=URL, confirm_delivery=True)
    dramatiq.set_broker(broker)
    first, second = dramatiq.actor(summarize), dramatiq.actor(report)
    if role == "worker":
        worker = dramatiq.Worker(broker, worker_threads=4)
        worker.start()
        worker.workers[0].join()
        return
    for number in range(CHAINS):
        (first.message(number, DOCUMENT) | second.message()).run()
    print(CHAINS, flush=True)


{"celery": with_celery, "dramatiq": with_dramatiq}[sys.argv[1]](sys.argv[2])
