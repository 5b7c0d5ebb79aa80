#include "convert.h"
#include <inttypes.h>
#include <stdlib.h>

static const char BASE64[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

#define PROPERTY(key, member) {key, offsetof(firemq_properties, member)}
enum { TEXT_PROPERTIES = 8 };
static const struct {
  const char *key;
  size_t offset;
} text_properties[TEXT_PROPERTIES] = {
    PROPERTY("content_type", content_type),     PROPERTY("content_encoding", content_encoding),
    PROPERTY("correlation_id", correlation_id), PROPERTY("reply_to", reply_to),
    PROPERTY("message_id", message_id),         PROPERTY("type", kind),
    PROPERTY("user_id", user_id),               PROPERTY("app_id", app_id),
};

static firemq_str *text_property(firemq_properties *properties, int i) {
  return (void *)((char *)properties + text_properties[i].offset);
}

static struct block {
  struct block *next;
  max_align_t data[];
} *blocks;

static void *scratch(size_t size) {
  struct block *block = calloc(1, sizeof *block + size);
  if (!block) {
    abort();
  }
  block->next = blocks;
  blocks = block;
  return block->data;
}

void release_scratch(void) {
  while (blocks) {
    struct block *next = blocks->next;
    free(blocks);
    blocks = next;
  }
}

static firemq_str to_str(const json_t *value) {
  return (firemq_str){json_string_value(value), json_string_length(value)};
}

firemq_str get_str(const json_t *object, const char *key) {
  return to_str(json_object_get(object, key));
}

uint64_t get_uint(const json_t *object, const char *key) {
  return (uint64_t)json_integer_value(json_object_get(object, key));
}

bool get_bool(const json_t *object, const char *key) {
  return json_is_true(json_object_get(object, key));
}

firemq_str get_base64(const json_t *object, const char *key) {
  firemq_str text = get_str(object, key);
  char *bytes = scratch(text.len);
  size_t len = 0;
  uint32_t bits = 0;
  for (size_t i = 0; i < text.len && text.data[i] != '='; i++) {
    bits = bits << 6 | (uint32_t)(strchr(BASE64, text.data[i]) - BASE64);
    if (i % 4 != 0) {
      bytes[len++] = (char)(bits >> (6 - i % 4 * 2));
    }
  }
  return (firemq_str){bytes, len};
}

static json_t *to_base64(firemq_str bytes) {
  char *text = scratch(bytes.len * 2 + 4);
  size_t len = 0;
  for (size_t i = 0; i < bytes.len; i += 3) {
    uint32_t bits = 0;
    for (size_t j = i; j < i + 3; j++) {
      bits = bits << 8 | (j < bytes.len ? (uint8_t)bytes.data[j] : 0U);
    }
    for (size_t j = 0; j < 4; j++) {
      text[len++] = i + j <= bytes.len ? BASE64[bits >> (18 - 6 * j) & 63] : '=';
    }
  }
  return json_stringn(text, len);
}

static firemq_field to_field(const char *key, json_t *value) {
  static const int32_t kinds[] = {
      [JSON_OBJECT] = FIREMQ_VALUE_TABLE,  [JSON_ARRAY] = FIREMQ_VALUE_ARRAY,
      [JSON_STRING] = FIREMQ_VALUE_STRING, [JSON_INTEGER] = FIREMQ_VALUE_INT,
      [JSON_REAL] = FIREMQ_VALUE_FLOAT,    [JSON_TRUE] = FIREMQ_VALUE_BOOL,
      [JSON_FALSE] = FIREMQ_VALUE_BOOL,    [JSON_NULL] = FIREMQ_VALUE_NIL,
  };
  firemq_field *items = scratch((json_object_size(value) + json_array_size(value)) * sizeof *items);
  size_t len = 0;
  for (; len < json_array_size(value); len++) {
    items[len] = to_field(NULL, json_array_get(value, len));
  }
  for (void *at = json_object_iter(value); at; at = json_object_iter_next(value, at)) {
    items[len++] = to_field(json_object_iter_key(at), json_object_iter_value(at));
  }
  return (firemq_field){
      .key = firemq_cstr(key),
      .kind = value ? kinds[json_typeof(value)] : FIREMQ_VALUE_NIL,
      .integer = json_is_true(value) ? 1 : json_integer_value(value),
      .real = json_real_value(value),
      .text = to_str(value),
      .items = items,
      .items_len = len,
  };
}

firemq_table get_table(const json_t *object, const char *key) {
  firemq_field field = to_field(key, json_object_get(object, key));
  return (firemq_table){field.items, field.items_len};
}

firemq_publish_options get_publish_options(const json_t *command) {
  const json_t *properties = json_object_get(command, "properties");
  firemq_publish_options options = {
      .properties.expiration_ms = get_uint(properties, "expiration"),
      .properties.timestamp = get_uint(properties, "timestamp"),
      .properties.priority = (uint8_t)get_uint(properties, "priority"),
      .properties.has_expiration = json_object_get(properties, "expiration"),
      .properties.has_timestamp = json_object_get(properties, "timestamp"),
      .properties.has_priority = json_object_get(properties, "priority"),
      .headers = get_table(command, "headers"),
      .transient = !get_bool(command, "persistent"),
      .mandatory = get_bool(command, "mandatory"),
  };
  for (int i = 0; i < TEXT_PROPERTIES; i++) {
    *text_property(&options.properties, i) = get_str(properties, text_properties[i].key);
  }
  return options;
}

// Returns NULL if the text is not UTF-8.
static json_t *from_str(firemq_str text) {
  return json_stringn(text.data, text.len);
}

static json_t *from_field(const firemq_field *field);

static json_t *from_items(json_t *container, const firemq_field *items, size_t len) {
  for (size_t i = 0; i < len; i++) {
    if (json_is_array(container)) {
      json_array_append_new(container, from_field(&items[i]));
    } else {
      json_object_setn_new(container, items[i].key.data, items[i].key.len, from_field(&items[i]));
    }
  }
  return container;
}

static json_t *from_field(const firemq_field *field) {
  switch (field->kind) {
  case FIREMQ_VALUE_BOOL:
    return json_boolean(field->integer);
  case FIREMQ_VALUE_INT:
    return json_integer(field->integer);
  case FIREMQ_VALUE_FLOAT:
    return json_real(field->real);
  case FIREMQ_VALUE_STRING:
    return from_str(field->text);
  case FIREMQ_VALUE_BYTES:
    return to_base64(field->text);
  case FIREMQ_VALUE_ARRAY:
    return from_items(json_array(), field->items, field->items_len);
  case FIREMQ_VALUE_TABLE:
    return from_items(json_object(), field->items, field->items_len);
  default:
    return json_null();
  }
}

static json_t *optional(bool present, uint64_t number) {
  return present ? json_integer((json_int_t)number) : NULL;
}

json_t *message_to_json(const firemq_message_view *view, bool no_ack) {
  firemq_properties p = view->properties;
  json_t *properties = json_pack("{so* so* so*}",
      "expiration", optional(p.has_expiration, p.expiration_ms),
      "timestamp", optional(p.has_timestamp, p.timestamp),
      "priority", optional(p.has_priority, p.priority));
  for (int i = 0; i < TEXT_PROPERTIES; i++) {
    if (text_property(&p, i)->len > 0) {
      json_object_set_new(properties, text_properties[i].key, from_str(*text_property(&p, i)));
    }
  }
  return json_pack("{so? so so so sb so? so so so}",
      "body", from_str(view->body),
      "body_base64", to_base64(view->body),
      "exchange", from_str(view->exchange),
      "routing_key", from_str(view->routing_key),
      "redelivered", view->redelivered,
      "offset", optional(view->has_offset, view->offset),
      "tag", no_ack ? json_string("") : json_sprintf("%" PRIu64, view->tag),
      "properties", properties,
      "headers", from_items(json_object(), view->headers.fields, view->headers.len));
}
