"""A running Celery worker completes every confirmed task across a kill -9 of the broker."""
import uuid
from pathlib import Path

import pytest
from kombu import pools

import control
import tasks
from conftest import Worker, eventually

TASKS = 60
DONE_BEFORE_KILL = 20


@control.killable
@pytest.mark.parametrize("queue_type", ["classic", "quorum"])
def test_confirmed_tasks_survive_a_kill(queue_type: str, tmp_path: Path) -> None:
    queue = f"celery-kill-{uuid.uuid4().hex[:8]}"
    app = tasks.application(queue, task_default_queue_type=queue_type)
    app.conf.broker_transport_options["confirm_publish"] = True
    gate = tmp_path / "gate"

    def send(numbers: range, wait_for: Path) -> None:
        for number in numbers:
            arguments = (str(tmp_path / f"{number}.done"), str(wait_for))
            app.send_task("tasks.touch", arguments, ignore_result=True)

    def completed() -> set[int]:
        return {int(path.stem) for path in tmp_path.glob("*.done")}

    pools.reset()  # drop connections to a broker that an earlier test restarted
    worker = Worker(app, CELERY_QUEUE=queue, CELERY_QUORUM="1" if queue_type == "quorum" else "")
    try:
        send(range(DONE_BEFORE_KILL), tmp_path)
        eventually(lambda: completed() == set(range(DONE_BEFORE_KILL)))
        # These tasks block, so at the kill some are running, some prefetched and the rest queued.
        send(range(DONE_BEFORE_KILL, TASKS), gate)
        app.close()
        pools.reset()
        control.kill()
        assert len(completed()) == DONE_BEFORE_KILL
        gate.touch()
        eventually(lambda: completed() == set(range(TASKS)))
        assert worker.process.poll() is None
    finally:
        worker.kill()
        with app.connection_for_write() as connection:
            connection.default_channel.queue_delete(queue)
