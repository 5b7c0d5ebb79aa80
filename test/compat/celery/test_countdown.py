"""A worker keeps receiving tasks while it holds more countdown tasks than its initial prefetch."""
import tasks
from conftest import LIMIT, Worker


def test_countdown_tasks_do_not_stall_the_worker(name: str) -> None:
    app = tasks.application(name)
    worker = Worker(app, CELERY_QUEUE=name)
    try:
        for _ in range(20):
            app.send_task("tasks.add", (0, 0), countdown=10 * LIMIT, ignore_result=True)
        assert app.send_task("tasks.add", (2, 3)).get(timeout=LIMIT) == 5
    finally:
        worker.kill()
        with app.connection_for_write() as connection:
            connection.default_channel.queue_delete(name)
        app.close()
