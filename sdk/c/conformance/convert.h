// Conversions between the driver protocol's JSON and the library's types.

#ifndef CONVERT_H
#define CONVERT_H

#include <firemq.h>
#include <jansson.h>

firemq_str get_str(const json_t *object, const char *key);
uint64_t get_uint(const json_t *object, const char *key);
bool get_bool(const json_t *object, const char *key);

// These results are valid until release_scratch.
firemq_str get_base64(const json_t *object, const char *key);
firemq_table get_table(const json_t *object, const char *key);
firemq_publish_options get_publish_options(const json_t *command);
void release_scratch(void);

json_t *message_to_json(const firemq_message_view *view, bool no_ack);

#endif
