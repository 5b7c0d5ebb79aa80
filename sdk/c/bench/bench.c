// Repeats a load until it is killed. Each round prints the messages per second of pipelined
// publishing, of consuming with one ack each, and of publishing with one confirm at a time.

#include "../test/check.h"
#include <time.h>

enum { WINDOW = 1000 };

static const char zeros[256];
static const firemq_str body = {zeros, sizeof zeros};

static double now(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return (double)time.tv_sec + (double)time.tv_nsec / 1e9;
}

static void consume(const firemq_client *client, firemq_str queue, int count) {
  firemq_subscription *messages;
  AWAIT(firemq_subscribe(client, queue, &(firemq_subscribe_options){.prefetch = WINDOW}, &messages));
  for (int i = 0; i < count; i++) {
    firemq_message *message;
    firemq_message_view view;
    AWAIT(firemq_next(messages, &message));
    OK(firemq_message_read(message, &view));
    CHECK(view.body.len == body.len);
    OK(firemq_message_ack(message, false));
    firemq_message_free(message);
  }
  AWAIT(firemq_unsubscribe(messages));
  firemq_subscription_free(messages);
}

int main(int argc, char **argv) {
  CHECK(argc == 2);
  int count = atoi(argv[1]);
  firemq_client *client;
  firemq_publisher *publisher;
  AWAIT(firemq_connect(S(getenv("FIREMQ_URL")), NULL, &client));
  OK(firemq_publisher_new(client, WINDOW, &publisher));
  firemq_field header = {.key = S("attempt"), .kind = FIREMQ_VALUE_INT, .integer = 1};
  firemq_publish_options options = {.properties.content_type = S("text/plain")};
  options.headers = (firemq_table){&header, 1};
  for (;;) {
    firemq_queue queue;
    AWAIT(firemq_declare_queue(client, S(""), &(firemq_queue_options){.exclusive = true}, &queue));
    double start = now();
    for (int i = 0; i < count; i++) {
      AWAIT(firemq_publisher_publish(publisher, S(""), queue.name, body, &options, NULL));
    }
    AWAIT(firemq_publisher_flush(publisher));
    double published = now();
    consume(client, queue.name, count);
    double consumed = now();
    int serial = count / 50;
    for (int i = 0; i < serial; i++) {
      AWAIT(firemq_publish(client, S(""), queue.name, body, &options));
    }
    printf("%f %f %f\n", count / (published - start), count / (consumed - published),
           serial / (now() - consumed));
    fflush(stdout);
    AWAIT(firemq_delete_queue(client, queue.name, false, false, NULL));
    firemq_str_free(queue.name);
  }
}
