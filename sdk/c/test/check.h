// Assertions for the tests and the benchmark. A failure ends the process.

#ifndef CHECK_H
#define CHECK_H

#include <firemq.h>
#include <stdio.h>
#include <stdlib.h>

enum { TIMEOUT_MS = 60000 };

#define S(text) firemq_cstr(text)
#define CHECK(condition) check_true(condition, #condition, __LINE__)
#define EXPECT(kind, code, error) check_error(kind, code, error, __LINE__)
#define OK(error) EXPECT(0, 0, error)
#define FAILS(kind, code, call) EXPECT(kind, code, firemq_wait(call, TIMEOUT_MS))
#define AWAIT(call) FAILS(0, 0, call)

static inline void check_true(bool condition, const char *text, int line) {
  if (!condition) {
    fprintf(stderr, "line %d: %s is false\n", line, text);
    exit(1);
  }
}

// Kind 0 expects success.
static inline void check_error(int32_t kind, int code, firemq_error *error, int line) {
  firemq_error got = error ? *error : (firemq_error){.message = "success"};
  if (got.kind != kind || got.code != code || !got.message[0]) {
    fprintf(stderr, "line %d: got kind %d, code %d (%s), want kind %d, code %d\n", line, got.kind,
            got.code, got.message, kind, code);
    exit(1);
  }
  firemq_error_free(error);
}

#endif
