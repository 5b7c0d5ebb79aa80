part of '../firemq.dart';

/// How a client recovers from a lost connection.
final class Reconnect {
  const Reconnect({
    this.maxAttempts,
    this.wait = const Duration(seconds: 30),
    this.minDelay = const Duration(milliseconds: 100),
    this.maxDelay = const Duration(seconds: 5),
  });

  /// The client closes after this many consecutive failed attempts. Null is unlimited.
  final int? maxAttempts;

  /// How long calls wait for a connection before they fail with [ErrorKind.closed].
  final Duration wait;

  /// The backoff starts at [minDelay] and doubles up to [maxDelay].
  final Duration minDelay, maxDelay;

  void _write(c.ConnectOptions options) {
    if (maxAttempts case final attempts?) options.maxAttempts = _positive('maxAttempts', attempts);
    options
      ..waitMs = _positive('wait in milliseconds', wait.inMilliseconds)
      ..minDelayMs = _positive('minDelay in milliseconds', minDelay.inMilliseconds)
      ..maxDelayMs = _positive('maxDelay in milliseconds', maxDelay.inMilliseconds);
  }
}

/// Where a subscription starts in a stream.
final class Offset {
  const Offset._(this._kind, [this._value = 0]);

  /// The next message that is published.
  static const next = Offset._(0);

  /// The oldest retained message.
  static const first = Offset._(1);

  /// The most recently written batch.
  static const last = Offset._(2);

  /// The message at [offset], or the nearest end of the stream.
  const Offset.at(int offset) : this._(3, offset);

  /// The first message that the broker received at or after [time].
  Offset.time(DateTime time) : this._(4, time.millisecondsSinceEpoch);

  /// The first message that is at most [age] old, rounded up to whole seconds.
  Offset.age(Duration age) : this._(5, age.inMilliseconds);

  /// A FIREMQ_OFFSET_ constant and its value.
  final int _kind, _value;
}
