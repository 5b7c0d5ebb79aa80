part of '../firemq.dart';

/// The AMQP properties of a message. An empty string is the same as null.
final class Properties {
  const Properties({
    this.contentType,
    this.contentEncoding,
    this.correlationId,
    this.replyTo,
    this.messageId,
    this.type,
    this.userId,
    this.appId,
    this.expiration,
    this.timestamp,
    this.priority,
  });

  Properties._read(c.Properties from)
    : contentType = from.contentType.optional,
      contentEncoding = from.contentEncoding.optional,
      correlationId = from.correlationId.optional,
      replyTo = from.replyTo.optional,
      messageId = from.messageId.optional,
      type = from.type.optional,
      userId = from.userId.optional,
      appId = from.appId.optional,
      expiration = from.hasExpiration ? Duration(milliseconds: from.expirationMs) : null,
      timestamp = from.hasTimestamp ? from.timestamp : null,
      priority = from.hasPriority ? from.priority : null;

  final String? contentType, contentEncoding, correlationId, replyTo, messageId, type, appId;

  /// Must match the connection's user.
  final String? userId;
  final Duration? expiration;

  /// Unix time in seconds.
  final int? timestamp;
  final int? priority;

  void _write(_Arena arena, c.Properties to) => to
    ..contentType = arena.text(contentType)
    ..contentEncoding = arena.text(contentEncoding)
    ..correlationId = arena.text(correlationId)
    ..replyTo = arena.text(replyTo)
    ..messageId = arena.text(messageId)
    ..type = arena.text(type)
    ..userId = arena.text(userId)
    ..appId = arena.text(appId)
    ..expirationMs = _inRange('expiration', expiration?.inMilliseconds ?? 0)
    ..timestamp = _inRange('timestamp', timestamp ?? 0)
    ..priority = _inRange('priority', priority ?? 0, max: 255)
    ..hasExpiration = expiration != null
    ..hasTimestamp = timestamp != null
    ..hasPriority = priority != null;
}

/// A delivery. It stays unacknowledged until it is settled or the connection closes.
///
/// Settling does not wait for the broker. It does nothing if the message is already settled, needs
/// no acknowledgement, or came over a connection that was lost.
final class Message implements Finalizable {
  Message._(this._handle, c.MessageView view)
    : body = view.body.bytes,
      exchange = view.exchange.text,
      routingKey = view.routingKey.text,
      properties = Properties._read(view.properties),
      headers = view.headers.map,
      tag = view.tag,
      redelivered = view.redelivered,
      remaining = view.remaining,
      offset = view.hasOffset ? view.offset : null {
    _finalizer.attach(this, _handle, detach: this, externalSize: body.length + _nativeOverhead);
  }

  factory Message._take(c.Ref handle) => _Arena.scope((arena) {
    final view = arena<c.MessageView>();
    _check(c.firemq_message_read(handle, view));
    return Message._(handle, view.ref);
  });

  static final _finalizer = NativeFinalizer(Native.addressOf(c.firemq_message_free));

  /// Approximate bytes of a handle without its body, for the garbage collector's accounting.
  static const _nativeOverhead = 512;

  /// Null once settled, so that native memory does not wait for the garbage collector.
  c.Ref _handle;

  final Uint8List body;
  final String exchange, routingKey;
  final Properties properties;
  final FieldTable headers;

  /// The delivery tag for [Client.ack] and [Client.nack].
  final int tag;
  final bool redelivered;

  /// The number of messages left in the queue. Only [Client.get] sets it.
  final int remaining;

  /// The position in a stream, or null for other queues.
  final int? offset;

  /// The body as text. Throws [FormatException] if it is not UTF-8.
  String get text => utf8.decode(body);

  /// Acknowledges the message, and with [multiple] all earlier deliveries on the connection.
  void ack({bool multiple = false}) => _settle(c.firemq_message_ack, multiple);

  /// Rejects the message. Without [requeue], the broker dead-letters or drops it.
  void nack({bool requeue = true}) => _settle(c.firemq_message_nack, requeue);

  /// Rejects the message without requeueing it.
  void reject() => nack(requeue: false);

  void _settle(Pointer<c.Error> Function(c.Ref, bool) settle, bool flag) {
    if (_handle == nullptr) return;
    _check(settle(_handle, flag));
    _finalizer.detach(this);
    c.firemq_message_free(_handle);
    _handle = nullptr;
  }
}
