// The C SDK's driver for the conformance suite. spec/conformance.md describes its protocol.

#include "convert.h"
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>

enum { WINDOW = 1000, MAX_SUBSCRIPTIONS = 64 };

static firemq_client *client;
static struct subscription {
  char name[64];
  firemq_subscription *handle;
  bool no_ack;
} subscriptions[MAX_SUBSCRIPTIONS];
static size_t subscription_count;

// The current command, and the result and the first error of its reply.
static json_t *command;
static json_t *result;
static json_t *failure;

#define STR(key) get_str(command, key)
#define UINT(key) get_uint(command, key)
#define BOOL(key) get_bool(command, key)

static bool is(const char *key, const char *value) {
  return STR(key).data && strcmp(STR(key).data, value) == 0;
}

static void set(const char *key, json_t *value) {
  json_object_set_new(result, key, value);
}

static void set_uint(const char *key, uint64_t value) {
  set(key, json_integer((json_int_t)value));
}

static void set_owned(const char *key, firemq_str text) {
  set(key, json_stringn(text.data, text.len));
  firemq_str_free(text);
}

static void fail(const char *kind, int code, const char *message) {
  if (!failure) {
    failure = json_pack("{ss si ss}", "kind", kind, "code", code, "message", message);
  }
}

static bool check(firemq_error *error) {
  static const char *const kinds[FIREMQ_ERROR_INTERNAL + 1] = {
      [FIREMQ_ERROR_INVALID] = "invalid",       [FIREMQ_ERROR_SERVER] = "server",
      [FIREMQ_ERROR_UNROUTABLE] = "unroutable", [FIREMQ_ERROR_NACKED] = "nacked",
      [FIREMQ_ERROR_CLOSED] = "closed",         [FIREMQ_ERROR_IO] = "closed",
  };
  if (!error) {
    return true;
  }
  fail(kinds[error->kind] ? kinds[error->kind] : "unexpected", error->code, error->message);
  firemq_error_free(error);
  return false;
}

// The runner limits the time of each command.
static bool complete(firemq_call *call) {
  return check(firemq_wait(call, FIREMQ_FOREVER));
}

static void disconnect(void) {
  if (client) {
    complete(firemq_close(client));
  }
  while (subscription_count > 0) {
    firemq_subscription_free(subscriptions[--subscription_count].handle);
  }
  firemq_client_free(client);
  client = NULL;
}

static void op_connect(void) {
  disconnect();
  firemq_connect_options options = {
      .ca_file = firemq_cstr(getenv("FIREMQ_CA_FILE")),
      .no_reconnect = !BOOL("reconnect"),
  };
  firemq_str id;
  if (complete(firemq_connect(STR("url"), &options, &client)) && check(firemq_conn_id(client, &id))) {
    set_owned("conn_id", id);
  }
}

static void op_errors(void) {
  json_t *errors = json_array();
  firemq_event event;
  firemq_error *end;
  while (!(end = firemq_wait(firemq_next_event(client, &event), 0))) {
    if (event.kind == FIREMQ_EVENT_ERROR) {
      json_t *error = json_pack("{si ss}", "code", event.error->code, "message", event.error->message);
      json_array_append_new(errors, error);
    }
    firemq_error_free(event.error);
  }
  firemq_error_free(end);
  set("errors", errors);
}

static void op_declare_exchange(void) {
  firemq_exchange_options options = {
      .args = get_table(command, "args"),
      .transient = !BOOL("durable"),
      .auto_delete = BOOL("auto_delete"),
      .internal = BOOL("internal"),
      .passive = BOOL("passive"),
  };
  complete(firemq_declare_exchange(client, STR("name"), STR("type"), &options));
}

static void op_declare_queue(void) {
  firemq_queue_options options = {
      .args = get_table(command, "args"),
      .transient = !BOOL("durable"),
      .exclusive = BOOL("exclusive"),
      .auto_delete = BOOL("auto_delete"),
      .passive = BOOL("passive"),
  };
  firemq_queue queue;
  if (complete(firemq_declare_queue(client, STR("name"), &options, &queue))) {
    set_owned("name", queue.name);
    set_uint("messages", queue.messages);
    set_uint("consumers", queue.consumers);
  }
}

static void op_binding(bool bind) {
  firemq_table args = get_table(command, "args");
  if (STR("queue").len > 0) {
    complete((bind ? firemq_bind_queue : firemq_unbind_queue)(
        client, STR("queue"), STR("exchange"), STR("key"), &args));
  } else {
    complete((bind ? firemq_bind_exchange : firemq_unbind_exchange)(
        client, STR("to_exchange"), STR("exchange"), STR("key"), &args));
  }
}

static void op_publish(firemq_str body) {
  firemq_publish_options options = get_publish_options(command);
  complete(firemq_publish(client, STR("exchange"), STR("key"), body, &options));
}

static void op_publish_many(void) {
  firemq_publish_options options = get_publish_options(command);
  firemq_publisher *publisher = NULL;
  firemq_call **confirms = calloc(UINT("count") + 1, sizeof *confirms);
  if (!confirms) {
    abort();
  }
  check(firemq_publisher_new(client, WINDOW, &publisher));
  for (size_t i = 0; i < UINT("count") && !failure; i++) {
    json_t *body = json_sprintf("%s-%zu", STR("body").data, i);
    complete(firemq_publisher_publish(publisher, STR("exchange"), STR("key"),
                                      firemq_cstr(json_string_value(body)), &options, &confirms[i]));
    json_decref(body);
  }
  uint64_t confirmed = 0;
  for (size_t i = 0; confirms[i]; i++) {
    firemq_error *error = firemq_wait(confirms[i], FIREMQ_FOREVER);
    if (error && error->kind == FIREMQ_ERROR_NACKED) {
      firemq_error_free(error);
    } else if (check(error)) {
      confirmed++;
    }
  }
  set_uint("confirmed", confirmed);
  free(confirms);
  firemq_publisher_free(publisher);
}

static firemq_stream_options stream_options(void) {
  const json_t *offset = json_object_get(command, "offset");
  firemq_stream_options options = {.consumer_name = STR("name")};
  if (json_is_integer(offset)) {
    options.offset = FIREMQ_OFFSET_AT;
    options.value = UINT("offset");
  } else if (json_object_get(offset, "ts")) {
    options.offset = FIREMQ_OFFSET_TIME;
    options.value = get_uint(offset, "ts");
  } else if (json_object_get(offset, "age")) {
    options.offset = FIREMQ_OFFSET_AGE;
    options.value = get_uint(offset, "age") * 1000;
  } else if (!is("offset", "next")) {
    options.offset = is("offset", "first") ? FIREMQ_OFFSET_FIRST : FIREMQ_OFFSET_LAST;
  }
  return options;
}

static void op_subscribe(bool stream) {
  if (subscription_count == MAX_SUBSCRIPTIONS) {
    fail("invalid", 0, "too many subscriptions");
    return;
  }
  struct subscription *s = &subscriptions[subscription_count];
  snprintf(s->name, sizeof s->name, "%s", STR("sub").data);
  s->no_ack = BOOL("no_ack");
  firemq_subscribe_options options = {
      .args = get_table(command, "args"),
      .tag = STR("tag"),
      .prefetch = (uint32_t)UINT("prefetch"),
      .no_ack = s->no_ack,
      .exclusive = BOOL("exclusive"),
  };
  firemq_stream_options from = stream_options();
  if (complete(stream ? firemq_subscribe_stream(client, STR("queue"), &from, &options, &s->handle)
                      : firemq_subscribe(client, STR("queue"), &options, &s->handle))) {
    subscription_count++;
  }
}

// An unknown name has a NULL handle, which the library rejects.
static struct subscription find_subscription(void) {
  for (size_t i = subscription_count; i > 0; i--) {
    if (is("sub", subscriptions[i - 1].name)) {
      return subscriptions[i - 1];
    }
  }
  return (struct subscription){0};
}

static void set_message(firemq_message *message, bool no_ack) {
  firemq_message_view view = {0};
  bool present = message && check(firemq_message_read(message, &view));
  set("message", present ? message_to_json(&view, no_ack) : json_null());
  if (is("op", "get")) {
    set_uint("remaining", view.remaining);
  }
  firemq_message_free(message);
}

static void op_next(void) {
  struct subscription s = find_subscription();
  firemq_message *message = NULL;
  firemq_error *error = firemq_wait(firemq_next(s.handle, &message), (int64_t)UINT("timeout_ms"));
  set_message(message, s.no_ack);
  int32_t kind = error ? error->kind : 0;
  if (kind == FIREMQ_ERROR_CANCELLED || kind == FIREMQ_ERROR_UNSUBSCRIBED) {
    set("cancelled", json_true());
  } else if (kind != FIREMQ_ERROR_TIMEOUT) {
    check(error);
    return;
  }
  firemq_error_free(error);
}

static volatile sig_atomic_t stopping;

static void stop(int number) {
  stopping = number;
}

// C has no cancellation of its own, so "cancel" is the signal flag of docs/sdk-bindings.md.
static void op_work(void) {
  const firemq_subscription *subscription = find_subscription().handle;
  uint64_t handled = 0;
  uint64_t bytes = 0;
  stopping = 0;
  signal(SIGUSR1, stop);
  while (!stopping) {
    firemq_message *message;
    firemq_message_view view;
    firemq_error *error = firemq_wait(firemq_next(subscription, &message), FIREMQ_FOREVER);
    if (error && error->kind == FIREMQ_ERROR_UNSUBSCRIBED) {
      firemq_error_free(error);
      break;
    }
    if (!check(error) || !check(firemq_message_read(message, &view))) {
      break;
    }
    bytes += view.body.len;
    if (++handled == UINT("count")) {
      if (is("stop", "cancel")) {
        raise(SIGUSR1);
      } else {
        complete(firemq_unsubscribe(subscription));
      }
    }
    check(firemq_message_ack(message, false));
    firemq_message_free(message);
  }
  set_uint("handled", handled);
  set_uint("bytes", bytes);
}

static void run(void) {
  uint64_t count = 0;
  firemq_message *message = NULL;
  if (is("op", "info")) {
    set("name", json_string("firemq-c"));
    set("version", json_string(firemq_version()));
    set("lang", json_string("c"));
    set("features", json_pack("[ssssss]", "reconnect", "streams", "contract", "workers", "scram", "zstd"));
  } else if (is("op", "connect")) {
    op_connect();
  } else if (is("op", "errors")) {
    op_errors();
  } else if (!client) {
    if (!is("op", "close")) {
      fail("closed", 0, "not connected");
    }
  } else if (is("op", "close")) {
    complete(firemq_close(client));
  } else if (is("op", "declare_exchange")) {
    op_declare_exchange();
  } else if (is("op", "delete_exchange")) {
    complete(firemq_delete_exchange(client, STR("name"), BOOL("if_unused")));
  } else if (is("op", "declare_queue")) {
    op_declare_queue();
  } else if (is("op", "delete_queue")) {
    complete(firemq_delete_queue(client, STR("name"), BOOL("if_unused"), BOOL("if_empty"), &count));
    set_uint("messages", count);
  } else if (is("op", "purge_queue")) {
    complete(firemq_purge_queue(client, STR("name"), &count));
    set_uint("messages", count);
  } else if (is("op", "bind") || is("op", "unbind")) {
    op_binding(is("op", "bind"));
  } else if (is("op", "publish")) {
    op_publish(STR("body"));
  } else if (is("op", "publish_bytes")) {
    op_publish(get_base64(command, "body_base64"));
  } else if (is("op", "publish_many")) {
    op_publish_many();
  } else if (is("op", "subscribe") || is("op", "subscribe_stream")) {
    op_subscribe(is("op", "subscribe_stream"));
  } else if (is("op", "commit_offset")) {
    complete(firemq_commit_offset(client, STR("queue"), STR("name"), UINT("offset")));
  } else if (is("op", "next")) {
    op_next();
  } else if (is("op", "work")) {
    op_work();
  } else if (is("op", "unsubscribe")) {
    complete(firemq_unsubscribe(find_subscription().handle));
  } else if (is("op", "ack")) {
    check(firemq_ack(client, strtoull(STR("tag").data, NULL, 10), BOOL("multiple")));
  } else if (is("op", "nack")) {
    check(firemq_nack(client, strtoull(STR("tag").data, NULL, 10), BOOL("multiple"), BOOL("requeue")));
  } else if (is("op", "get")) {
    complete(firemq_get(client, STR("queue"), BOOL("no_ack"), &message));
    set_message(message, BOOL("no_ack"));
  } else {
    fail("invalid", 0, "unknown op");
  }
}

int main(void) {
  while ((command = json_loadf(stdin, JSON_DISABLE_EOF_CHECK | JSON_ALLOW_NUL, NULL))) {
    result = json_object();
    failure = NULL;
    run();
    json_t *reply = json_pack("{sO sb sO* so*}", "id", json_object_get(command, "id"), "ok", !failure,
                              "result", failure ? NULL : result, "error", failure);
    json_dumpf(reply, stdout, JSON_COMPACT);
    putchar('\n');
    fflush(stdout);
    json_decref(reply);
    json_decref(result);
    json_decref(command);
    release_scratch();
  }
  disconnect();
  return 0;
}
