part of '../firemq.dart';

// The order is that of the FIREMQ_ERROR_ constants, which start at 1.
/// The cause of a [FireException].
enum ErrorKind {
  /// An argument or URL is invalid. Nothing was sent.
  invalid,

  /// The broker rejected a request or the login.
  server,

  /// No queue received a mandatory message.
  unroutable,

  /// The broker rejected a published message.
  nacked,

  /// The broker cancelled the subscription, for example because its queue was deleted.
  cancelled,

  /// The subscription was unsubscribed. [Subscription.next] returns null instead.
  unsubscribed,

  /// The client is closed, or did not reconnect within [Reconnect.wait].
  closed,

  /// The first connection failed.
  io,

  /// The call's timeout expired. A publish may still have taken effect.
  timeout,

  /// The C library aborted the call.
  aborted,

  /// The C library panicked or could not start its thread.
  internal,
}

/// The failure of an operation.
final class FireException implements Exception {
  const FireException(this.kind, this.message, {this.code = 0, this.fatal = false});

  final ErrorKind kind;
  final String message;

  /// The AMQP reply code, or 0.
  final int code;

  /// Whether the broker closed the connection with this error.
  final bool fatal;

  @override
  String toString() => 'FireException (${kind.name}): $message';
}

/// Copies and frees an error.
FireException? _takeError(Pointer<c.Error> error) {
  if (error == nullptr) return null;
  final c.Error(:kind, :message, :code, :fatal) = error.ref;
  final known = ErrorKind.values.elementAtOrNull(kind - 1) ?? ErrorKind.internal;
  final exception = FireException(known, message.text, code: code, fatal: fatal);
  c.firemq_error_free(error);
  return exception;
}

void _check(Pointer<c.Error> error) {
  if (_takeError(error) case final exception?) throw exception;
}

/// FFI silently truncates an integer that does not fit its C type.
int _inRange(String name, int value, {int min = 0, int max = 0x7fffffffffffffff}) {
  if (value >= min && value <= max) return value;
  throw FireException(ErrorKind.invalid, '$name must be between $min and $max, not $value');
}

/// Rejects 0, which the C library would replace with its default.
int _positive(String name, int value) => _inRange(name, value, min: 1, max: 0x7fffffff);
