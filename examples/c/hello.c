// Publishes one message and receives it.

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
  firemq_str queue = firemq_cstr("hello.c");
  firemq_client *client;
  complete(firemq_connect(firemq_cstr(url ? url : "fire://localhost"), NULL, &client));
  complete(firemq_declare_queue(client, queue, NULL, NULL));
  complete(firemq_publish(client, firemq_cstr(""), queue, firemq_cstr("Hello World!"), NULL));
  puts(" [x] Sent 'Hello World!'");

  firemq_subscription *messages;
  firemq_message *message;
  firemq_message_view view;
  complete(firemq_subscribe(client, queue, NULL, &messages));
  complete(firemq_next(messages, &message));
  check(firemq_message_read(message, &view));
  printf(" [x] Received '%.*s'\n", (int)view.body.len, view.body.data);
  check(firemq_message_ack(message, false));
  firemq_message_free(message);

  complete(firemq_close(client));
  firemq_subscription_free(messages);
  firemq_client_free(client);
  return 0;
}
