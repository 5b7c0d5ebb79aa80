// Tests what the conformance suite cannot see: argument checks, ownership, callbacks and fork.
// FIREMQ_URL names the broker.

#include "check.h"
#include <semaphore.h>
#include <sys/wait.h>
#include <unistd.h>

#define INVALID(call) FAILS(FIREMQ_ERROR_INVALID, 0, call)

static firemq_str url;
static firemq_client *client;

static bool equal(firemq_str got, const char *want) {
  return got.len == strlen(want) && memcmp(got.data, want, got.len) == 0;
}

static firemq_subscription *subscribe(const char *queue) {
  firemq_subscription *subscription;
  AWAIT(firemq_declare_queue(client, S(queue), NULL, NULL));
  AWAIT(firemq_subscribe(client, S(queue), NULL, &subscription));
  return subscription;
}

static void consume(firemq_message *message, const char *body) {
  firemq_message_view view;
  OK(firemq_message_read(message, &view));
  CHECK(equal(view.body, body));
  OK(firemq_message_ack(message, false));
  firemq_message_free(message);
}

static void test_null_handles(void) {
  firemq_str s = S("x");
  firemq_message_view view;
  firemq_message *message;
  firemq_subscription *subscription;
  firemq_publisher *publisher;
  firemq_call *calls[] = {
      NULL,
      firemq_close(NULL),
      firemq_closed(NULL),
      firemq_next_event(NULL, &(firemq_event){0}),
      firemq_update_secret(NULL, s),
      firemq_declare_queue(NULL, s, NULL, NULL),
      firemq_delete_queue(NULL, s, false, false, NULL),
      firemq_purge_queue(NULL, s, NULL),
      firemq_declare_exchange(NULL, s, s, NULL),
      firemq_delete_exchange(NULL, s, false),
      firemq_bind_queue(NULL, s, s, s, NULL),
      firemq_unbind_queue(NULL, s, s, s, NULL),
      firemq_bind_exchange(NULL, s, s, s, NULL),
      firemq_unbind_exchange(NULL, s, s, s, NULL),
      firemq_publish(NULL, s, s, s, NULL),
      firemq_publisher_publish(NULL, s, s, s, NULL, NULL),
      firemq_publisher_flush(NULL),
      firemq_subscribe(NULL, s, NULL, &subscription),
      firemq_subscribe_stream(NULL, s, NULL, NULL, &subscription),
      firemq_next(NULL, &message),
      firemq_unsubscribe(NULL),
      firemq_get(NULL, s, false, &message),
      firemq_commit_offset(NULL, s, s, 0),
  };
  for (size_t i = 0; i < sizeof calls / sizeof *calls; i++) {
    CHECK(firemq_ready(calls[i], 0));
    INVALID(calls[i]);
  }
  firemq_error *errors[] = {
      firemq_then(NULL, 0, NULL, NULL),
      firemq_conn_id(NULL, &s),
      firemq_server(NULL, &s),
      firemq_subscription_queue(NULL, &s),
      firemq_publisher_new(NULL, 1, &publisher),
      firemq_publisher_in_flight(NULL, &s.len),
      firemq_message_read(NULL, &view),
      firemq_message_ack(NULL, false),
      firemq_message_nack(NULL, false),
      firemq_ack(NULL, 1, false),
      firemq_nack(NULL, 1, false, false),
  };
  for (size_t i = 0; i < sizeof errors / sizeof *errors; i++) {
    EXPECT(FIREMQ_ERROR_INVALID, 0, errors[i]);
  }
  firemq_abort(firemq_call_aborter(NULL));
  firemq_aborter_free(NULL);
  firemq_call_free(NULL);
  firemq_client_free(NULL);
  firemq_publisher_free(NULL);
  firemq_subscription_free(NULL);
  firemq_message_free(NULL);
  firemq_str_free(S(NULL));
}

static void test_invalid_arguments(void) {
  firemq_client *other;
  firemq_subscription *subscription;
  firemq_publisher *publisher;
  INVALID(firemq_connect(url, NULL, NULL));
  INVALID(firemq_connect(url, &(firemq_connect_options){.key_file = S("key.pem")}, &other));
  INVALID(firemq_get(client, S("q"), false, NULL));
  INVALID(firemq_purge_queue(client, S("\xff"), NULL));
  INVALID(firemq_purge_queue(client, (firemq_str){NULL, 1}, NULL));
  INVALID(firemq_purge_queue(client, (firemq_str){"q", SIZE_MAX}, NULL));
  INVALID(firemq_unsubscribe((void *)client));
  firemq_stream_options from = {.offset = 99};
  INVALID(firemq_subscribe_stream(client, S("s"), &from, NULL, &subscription));
  firemq_field field = {.key = S("k"), .kind = 99};
  firemq_table args = {&field, 1};
  INVALID(firemq_bind_queue(client, S("q"), S("e"), S("k"), &args));
  field = (firemq_field){.kind = FIREMQ_VALUE_TABLE, .items = &field, .items_len = 1};
  INVALID(firemq_bind_queue(client, S("q"), S("e"), S("k"), &args));
  EXPECT(FIREMQ_ERROR_INVALID, 0, firemq_publisher_new(client, 0, &publisher));
  EXPECT(FIREMQ_ERROR_INVALID, 0, firemq_then(firemq_closed(client), 0, NULL, NULL));
}

static void test_secrets(void) {
  firemq_client *other;
  firemq_connect_options options = {.password = S("hunter2")};
  firemq_error *error = firemq_wait(firemq_connect(url, &options, &other), TIMEOUT_MS);
  CHECK(error && error->fatal && !strstr(error->message, "hunter2"));
  EXPECT(FIREMQ_ERROR_SERVER, 403, error);
  AWAIT(firemq_update_secret(client, S("guest")));
}

static void test_connect_error_names_the_nodes(void) {
  firemq_client *other;
  firemq_str closed = S("fire://user:hunter2@127.0.0.1:1,[::1]:2");
  firemq_error *error = firemq_wait(firemq_connect(closed, NULL, &other), TIMEOUT_MS);
  CHECK(error && strstr(error->message, "cannot connect to 127.0.0.1:1, [::1]:2: "));
  CHECK(!strstr(error->message, "hunter2"));
  EXPECT(FIREMQ_ERROR_IO, 0, error);
}

static void test_message_outlives_client(void) {
  firemq_client *other;
  firemq_queue queue;
  firemq_message *message;
  firemq_message_view view;
  firemq_field item = {.kind = FIREMQ_VALUE_BYTES, .text = S("\xff")};
  firemq_field list = {.key = S("l"), .kind = FIREMQ_VALUE_ARRAY, .items = &item, .items_len = 1};
  firemq_publish_options options = {.headers = {&list, 1}, .properties.reply_to = S("replies")};
  AWAIT(firemq_connect(url, NULL, &other));
  AWAIT(firemq_declare_queue(other, S(""), NULL, &queue));
  CHECK(strlen(queue.name.data) == queue.name.len);
  AWAIT(firemq_publish(other, S(""), queue.name, S("body"), &options));
  AWAIT(firemq_get(other, queue.name, false, &message));
  firemq_str_free(queue.name);
  firemq_call *closed = firemq_closed(other);
  firemq_call *closing = firemq_close(other);
  firemq_client_free(other);
  AWAIT(closing);
  FAILS(FIREMQ_ERROR_CLOSED, 0, closed);
  OK(firemq_message_read(message, &view));
  CHECK(equal(view.body, "body") && equal(view.properties.reply_to, "replies"));
  CHECK(view.headers.len == 1 && view.headers.fields->items_len == 1);
  CHECK(view.headers.fields->items->kind == FIREMQ_VALUE_BYTES);
  CHECK(equal(view.headers.fields->items->text, "\xff"));
  EXPECT(FIREMQ_ERROR_CLOSED, 0, firemq_message_ack(message, false));
  firemq_message_free(message);
}

// The library reuses the memory of the previous message's options.
static void test_options_do_not_carry_over(void) {
  static const char *const keys[] = {"a", "a", "b", ""};
  AWAIT(firemq_declare_queue(client, S("options"), NULL, NULL));
  for (int i = 0; i < 4; i++) {
    firemq_field header = {.key = S(keys[i]), .kind = FIREMQ_VALUE_INT, .integer = i};
    firemq_publish_options options = {.headers = {&header, 1}, .properties.kind = S(keys[i])};
    firemq_message *message;
    firemq_message_view view;
    bool plain = i == 3;
    AWAIT(firemq_publish(client, S(""), S("options"), S(""), plain ? NULL : &options));
    AWAIT(firemq_get(client, S("options"), true, &message));
    OK(firemq_message_read(message, &view));
    CHECK(equal(view.properties.kind, keys[i]) && view.headers.len == (plain ? 0 : 1));
    CHECK(plain || (equal(view.headers.fields->key, keys[i]) && view.headers.fields->integer == i));
    firemq_message_free(message);
  }
}

typedef struct completion {
  sem_t done;
  firemq_error *error;
  firemq_error *nested; // from a blocking call in the callback
} completion;

static void on_complete(void *context, firemq_error *error) {
  completion *c = context;
  c->error = error;
  c->nested = firemq_wait(firemq_closed(client), FIREMQ_FOREVER);
  sem_post(&c->done);
}

static void begin(completion *c, firemq_call *call, int64_t timeout_ms) {
  CHECK(sem_init(&c->done, 0, 0) == 0);
  OK(firemq_then(call, timeout_ms, on_complete, c));
}

static firemq_error *end(completion *c) {
  CHECK(sem_wait(&c->done) == 0);
  EXPECT(FIREMQ_ERROR_INVALID, 0, c->nested);
  return c->error;
}

static void test_callbacks_and_aborts(void) {
  firemq_subscription *subscription = subscribe("callbacks");
  firemq_message *first = NULL;
  firemq_message *second = NULL;
  completion a;
  completion b;
  EXPECT(FIREMQ_ERROR_TIMEOUT, 0, firemq_wait(firemq_next(subscription, &first), 1));
  begin(&a, firemq_next(subscription, &first), 1);
  EXPECT(FIREMQ_ERROR_TIMEOUT, 0, end(&a));

  firemq_call *call = firemq_next(subscription, &first);
  CHECK(!firemq_ready(call, 1));
  firemq_aborter *aborter = firemq_call_aborter(call);
  begin(&a, call, TIMEOUT_MS);
  firemq_abort(aborter);
  EXPECT(FIREMQ_ERROR_ABORTED, 0, end(&a));
  firemq_abort(aborter);
  firemq_aborter_free(aborter);
  CHECK(!first);

  begin(&a, firemq_next(subscription, &first), TIMEOUT_MS);
  begin(&b, firemq_next(subscription, &second), TIMEOUT_MS);
  firemq_call *last = firemq_next(subscription, &first);
  firemq_call_free(firemq_next(subscription, &first));
  AWAIT(firemq_publish(client, S(""), S("callbacks"), S("one"), NULL));
  AWAIT(firemq_publish(client, S(""), S("callbacks"), S("two"), NULL));
  OK(end(&a));
  OK(end(&b));
  consume(first, "one");
  consume(second, "two");
  AWAIT(firemq_unsubscribe(subscription));
  firemq_subscription_free(subscription);
  FAILS(FIREMQ_ERROR_UNSUBSCRIBED, 0, last);
}

// The window is smaller than the number of calls, and the body's buffer is reused.
static void test_publisher_keeps_order(void) {
  enum { COUNT = 100 };
  firemq_subscription *subscription = subscribe("order");
  firemq_publisher *publisher;
  firemq_call *calls[COUNT];
  char body[16];
  OK(firemq_publisher_new(client, 3, &publisher));
  for (int i = 0; i < COUNT; i++) {
    snprintf(body, sizeof body, "%d", i);
    calls[i] = firemq_publisher_publish(publisher, S(""), S("order"), S(body), NULL, NULL);
  }
  AWAIT(firemq_publisher_flush(publisher));
  size_t in_flight = 1;
  OK(firemq_publisher_in_flight(publisher, &in_flight));
  CHECK(in_flight == 0);
  for (int i = 0; i < COUNT; i++) {
    firemq_message *message;
    AWAIT(calls[i]);
    AWAIT(firemq_next(subscription, &message));
    snprintf(body, sizeof body, "%d", i);
    consume(message, body);
  }
  firemq_call *confirm;
  AWAIT(firemq_publisher_publish(publisher, S("missing"), S(""), S(""), NULL, &confirm));
  FAILS(FIREMQ_ERROR_NACKED, 404, confirm);
  FAILS(FIREMQ_ERROR_NACKED, 404, firemq_publisher_flush(publisher));
  firemq_publisher_free(publisher);
  firemq_subscription_free(subscription);
}

static void test_events_keep_the_newest(void) {
  for (uint64_t tag = 1000; tag < 1300; tag++) {
    OK(firemq_ack(client, tag, false));
  }
  AWAIT(firemq_declare_queue(client, S("barrier"), NULL, NULL));
  AWAIT(firemq_close(client));
  firemq_event event;
  for (int i = 0; i < 256; i++) {
    AWAIT(firemq_next_event(client, &event));
    CHECK(event.kind == FIREMQ_EVENT_ERROR);
    CHECK(i < 255 || strstr(event.error->message, "1299"));
    EXPECT(FIREMQ_ERROR_SERVER, 406, event.error);
  }
  FAILS(FIREMQ_ERROR_CLOSED, 0, firemq_next_event(client, &event));
}

static void test_poll_takes_nothing_while_waiting(void) {
  firemq_subscription *subscription;
  firemq_message *message;
  AWAIT(firemq_declare_queue(client, S("poll"), NULL, NULL));
  AWAIT(firemq_subscribe(client, S("poll"), NULL, &subscription));
  firemq_call *waits[] = {firemq_poll(subscription, &message), firemq_poll(subscription, &message)};
  CHECK(!firemq_ready(waits[0], 0));
  AWAIT(firemq_publish(client, S(""), S("poll"), S("kept"), NULL));
  for (int i = 0; i < 2; i++) {
    AWAIT(waits[i]);
    CHECK(!message);
  }
  OK(firemq_wait(firemq_poll(subscription, &message), 0));
  consume(message, "kept");
  AWAIT(firemq_unsubscribe(subscription));
  FAILS(FIREMQ_ERROR_UNSUBSCRIBED, 0, firemq_poll(subscription, &message));
  firemq_subscription_free(subscription);
}

static void test_fork(void) {
  pid_t child = fork();
  CHECK(child >= 0);
  if (child == 0) {
    alarm(TIMEOUT_MS / 1000);
    INVALID(firemq_close(client));
    firemq_client_free(client);
    AWAIT(firemq_connect(url, NULL, &client));
    AWAIT(firemq_declare_queue(client, S("from-child"), NULL, NULL));
    execlp("true", "true", (char *)NULL); // valgrind would report the parent's state as leaked
    _exit(1);
  }
  int status;
  CHECK(waitpid(child, &status, 0) == child && status == 0);
  firemq_queue_options passive = {.passive = true};
  AWAIT(firemq_declare_queue(client, S("from-child"), &passive, NULL));
}

int main(void) {
  url = S(getenv("FIREMQ_URL"));
  test_null_handles();
  AWAIT(firemq_connect(url, NULL, &client));
  test_invalid_arguments();
  test_secrets();
  test_connect_error_names_the_nodes();
  test_message_outlives_client();
  test_options_do_not_carry_over();
  test_callbacks_and_aborts();
  test_publisher_keeps_order();
  test_poll_takes_nothing_while_waiting();
  test_fork();
  test_events_keep_the_newest(); // closes the client
  firemq_client_free(client);
  return 0;
}
