// Work queues: shares tasks between workers, one unacknowledged task each.

#include <firemq.h>
#include <stdio.h>
#include <stdlib.h>

static void check(firemq_error *error) {
  if (error) {
    fprintf(stderr, "%s\n", error->message);
    exit(1);
  }
}

static void complete(firemq_call *call) {
  check(firemq_wait(call, 30000));
}

int main(void) {
  const char *url = getenv("FIREMQ_URL");
  firemq_str queue = firemq_cstr("task_queue.c");
  firemq_client *client;
  complete(firemq_connect(firemq_cstr(url ? url : "fire://localhost"), NULL, &client));
  complete(firemq_declare_queue(client, queue, NULL, NULL)); // durable by default
  for (int n = 1; n <= 3; n++) {
    char body[32];
    snprintf(body, sizeof body, "task %d", n);
    complete(firemq_publish(client, firemq_cstr(""), queue, firemq_cstr(body), NULL));
  }

  firemq_subscription *tasks;
  complete(firemq_subscribe(client, queue, &(firemq_subscribe_options){.prefetch = 1}, &tasks));
  for (int n = 1; n <= 3; n++) {
    firemq_message *task;
    firemq_message_view view;
    complete(firemq_next(tasks, &task));
    check(firemq_message_read(task, &view));
    printf(" [x] Done %.*s\n", (int)view.body.len, view.body.data);
    check(firemq_message_ack(task, false)); // the broker redelivers if the worker dies before this
    firemq_message_free(task);
  }

  complete(firemq_close(client));
  firemq_subscription_free(tasks);
  firemq_client_free(client);
  return 0;
}
