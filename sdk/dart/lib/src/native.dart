// The declarations of firemq.h that this package uses, and a few of the C standard library.
//
// @Native infers a signature without integers from its function, which strict-inference reports.
// ignore_for_file: inference_failure_on_instance_creation
import 'dart:ffi';

/// An opaque handle. The library checks its type.
typedef Ref = Pointer<Void>;
typedef Call = Pointer<Opaque>;

final class Str extends Struct {
  external Pointer<Uint8> data;
  @Size()
  external int len;
}

final class Table extends Struct {
  external Pointer<Field> fields;
  @Size()
  external int len;
}

final class Field extends Struct {
  external Str key;
  @Int32()
  external int kind;
  @Int64()
  external int integer;
  @Double()
  external double real;
  external Str text;
  external Table items; // has the layout of items and items_len
}

final class Error extends Struct {
  @Int32()
  external int kind;
  @Uint16()
  external int code;
  @Bool()
  external bool fatal;
  external Pointer<Uint8> message;
}

final class Event extends Struct {
  @Int32()
  external int kind;
  external Pointer<Error> error;
}

final class ConnectOptions extends Struct {
  external Str name, user, password, vhost, caFile, certFile, keyFile;
  @Int32()
  external int heartbeatSeconds;
  @Uint32()
  external int timeoutMs, maxAttempts, waitMs, minDelayMs, maxDelayMs;
  @Bool()
  external bool noReconnect;
}

final class QueueOptions extends Struct {
  external Table args;
  @Bool()
  external bool transient, exclusive, autoDelete, passive;
}

final class ExchangeOptions extends Struct {
  external Table args;
  @Bool()
  external bool transient, autoDelete, internal, passive;
}

final class Queue extends Struct {
  external Str name;
  @Uint64()
  external int messages, consumers;
}

final class Properties extends Struct {
  external Str contentType, contentEncoding, correlationId, replyTo, messageId, type, userId, appId;
  @Uint64()
  external int expirationMs, timestamp;
  @Uint8()
  external int priority;
  @Bool()
  external bool hasExpiration, hasTimestamp, hasPriority;
}

final class PublishOptions extends Struct {
  external Properties properties;
  external Table headers;
  @Bool()
  external bool transient, mandatory;
}

final class SubscribeOptions extends Struct {
  external Table args;
  external Str tag;
  @Uint32()
  external int prefetch;
  @Bool()
  external bool noAck, exclusive;
}

final class StreamOptions extends Struct {
  external Str consumerName;
  @Uint64()
  external int value;
  @Int32()
  external int offset;
}

final class MessageView extends Struct {
  external Str body, exchange, routingKey;
  @Uint64()
  external int tag, remaining, offset;
  @Bool()
  external bool hasOffset, redelivered;
  external Table headers;
  external Properties properties;
}

typedef Callback = Pointer<NativeFunction<Void Function(Pointer<Void>, Pointer<Error>)>>;

@Native()
external Pointer<Uint8> firemq_version();

@Native()
external void firemq_error_free(Pointer<Error> error);

@Native()
external void firemq_str_free(Str text);

@Native<Bool Function(Call, Int64)>()
external bool firemq_ready(Call call, int timeoutMs);

@Native<Pointer<Error> Function(Call, Int64)>()
external Pointer<Error> firemq_wait(Call call, int timeoutMs);

@Native<Pointer<Error> Function(Call, Int64, Callback, Pointer<Void>)>()
external Pointer<Error> firemq_then(
  Call call,
  int timeoutMs,
  Callback callback,
  Pointer<Void> context,
);

@Native()
external Call firemq_connect(Str url, Pointer<ConnectOptions> options, Pointer<Ref> out);

@Native()
external Call firemq_close(Ref client);

@Native()
external Call firemq_closed(Ref client);

@Native()
external void firemq_client_free(Ref client);

@Native()
external Call firemq_next_event(Ref client, Pointer<Event> out);

@Native()
external Call firemq_update_secret(Ref client, Str secret);

@Native()
external Pointer<Error> firemq_conn_id(Ref client, Pointer<Str> out);

@Native()
external Pointer<Error> firemq_server(Ref client, Pointer<Str> out);

@Native()
external Call firemq_declare_queue(
  Ref client,
  Str name,
  Pointer<QueueOptions> options,
  Pointer<Queue> out,
);

@Native<Call Function(Ref, Str, Bool, Bool, Pointer<Uint64>)>()
external Call firemq_delete_queue(
  Ref client,
  Str name,
  bool ifUnused,
  bool ifEmpty,
  Pointer<Uint64> out,
);

@Native()
external Call firemq_purge_queue(Ref client, Str name, Pointer<Uint64> out);

@Native()
external Call firemq_declare_exchange(
  Ref client,
  Str name,
  Str kind,
  Pointer<ExchangeOptions> options,
);

@Native<Call Function(Ref, Str, Bool)>()
external Call firemq_delete_exchange(Ref client, Str name, bool ifUnused);

@Native()
external Call firemq_bind_queue(Ref client, Str to, Str from, Str key, Pointer<Table> args);

@Native()
external Call firemq_unbind_queue(Ref client, Str to, Str from, Str key, Pointer<Table> args);

@Native()
external Call firemq_bind_exchange(Ref client, Str to, Str from, Str key, Pointer<Table> args);

@Native()
external Call firemq_unbind_exchange(Ref client, Str to, Str from, Str key, Pointer<Table> args);

@Native()
external Call firemq_publish(
  Ref client,
  Str exchange,
  Str key,
  Str body,
  Pointer<PublishOptions> options,
);

@Native<Pointer<Error> Function(Ref, Uint32, Pointer<Ref>)>()
external Pointer<Error> firemq_publisher_new(Ref client, int window, Pointer<Ref> out);

@Native()
external Call firemq_publisher_publish(
  Ref publisher,
  Str exchange,
  Str key,
  Str body,
  Pointer<PublishOptions> options,
  Pointer<Call> confirm,
);

@Native()
external Call firemq_publisher_flush(Ref publisher);

@Native()
external Pointer<Error> firemq_publisher_in_flight(Ref publisher, Pointer<Size> out);

@Native()
external void firemq_publisher_free(Ref publisher);

@Native()
external Call firemq_subscribe(
  Ref client,
  Str queue,
  Pointer<SubscribeOptions> options,
  Pointer<Ref> out,
);

@Native()
external Call firemq_subscribe_stream(
  Ref client,
  Str stream,
  Pointer<StreamOptions> from,
  Pointer<SubscribeOptions> options,
  Pointer<Ref> out,
);

@Native()
external Call firemq_next(Ref subscription, Pointer<Ref> out);

@Native()
external Call firemq_poll(Ref subscription, Pointer<Ref> out);

@Native()
external Call firemq_unsubscribe(Ref subscription);

@Native()
external Pointer<Error> firemq_subscription_queue(Ref subscription, Pointer<Str> out);

@Native()
external void firemq_subscription_free(Ref subscription);

@Native<Call Function(Ref, Str, Bool, Pointer<Ref>)>()
external Call firemq_get(Ref client, Str queue, bool noAck, Pointer<Ref> out);

@Native<Call Function(Ref, Str, Str, Uint64)>()
external Call firemq_commit_offset(Ref client, Str stream, Str name, int offset);

@Native()
external Pointer<Error> firemq_message_read(Ref message, Pointer<MessageView> out);

@Native<Pointer<Error> Function(Ref, Bool)>()
external Pointer<Error> firemq_message_ack(Ref message, bool multiple);

@Native<Pointer<Error> Function(Ref, Bool)>()
external Pointer<Error> firemq_message_nack(Ref message, bool requeue);

@Native()
external void firemq_message_free(Ref message);

@Native<Pointer<Error> Function(Ref, Uint64, Bool)>()
external Pointer<Error> firemq_ack(Ref client, int tag, bool multiple);

@Native<Pointer<Error> Function(Ref, Uint64, Bool, Bool)>()
external Pointer<Error> firemq_nack(Ref client, int tag, bool multiple, bool requeue);

@Native<Pointer<Void> Function(Size, Size)>()
external Pointer<Void> calloc(int count, int size);

@Native()
external void free(Pointer<Void> memory);

@Native<Pointer<Void> Function(Pointer<Uint8>, Int)>()
external Pointer<Void> dlopen(Pointer<Uint8> path, int flags);

@Native()
external Pointer<Uint8> dlerror();
