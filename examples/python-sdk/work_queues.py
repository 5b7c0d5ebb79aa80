"""Work queues: share tasks between workers, one unacknowledged task each."""

import os

import firemq

with firemq.connect(os.environ.get("FIREMQ_URL", "fire://localhost")) as client:
    client.declare_queue("task_queue.py")
    for n in (1, 2, 3):
        client.publish("", "task_queue.py", f"task {n}")

    with client.subscribe("task_queue.py", prefetch=1) as tasks:
        for done, task in enumerate(tasks, start=1):
            print(f" [x] Done {task.text()}")
            task.ack()  # the broker redelivers the task if the worker fails before this line
            if done == 3:
                break
