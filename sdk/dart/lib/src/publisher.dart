part of '../firemq.dart';

/// Keeps a window of unconfirmed messages in flight, in call order. See [Client.publisher].
final class Publisher implements Finalizable {
  Publisher._(this._handle) {
    _finalizer.attach(this, _handle);
  }

  static final _finalizer = NativeFinalizer(Native.addressOf(c.firemq_publisher_free));

  final c.Ref _handle;

  /// The number of unconfirmed messages.
  int get inFlight => _Arena.scope((arena) {
    final out = arena<Size>();
    _check(c.firemq_publisher_in_flight(_handle, out));
    return out.value;
  });

  /// Like [Client.publish], but completes as soon as the window has room for the message.
  /// [onConfirm] later receives this message's error, or null if the broker accepted it.
  Future<void> publish(
    String exchange,
    String key,
    List<int> body, {
    bool persistent = true,
    bool mandatory = false,
    Properties properties = const Properties(),
    FieldTable headers = const {},
    Duration? timeout,
    void Function(FireException? error)? onConfirm,
  }) => _query<c.Call, void>(
    timeout: timeout,
    (arena, out) => c.firemq_publisher_publish(
      _handle,
      arena.text(exchange),
      arena.text(key),
      arena.bytes(body),
      _publishOptions(arena, persistent, mandatory, properties, headers),
      onConfirm == null ? nullptr : out,
    ),
    (out) {
      if (onConfirm == null) return;
      final confirm = _run((_) => out.value);
      confirm.then((_) => onConfirm(null), onError: (Object e) => onConfirm(e as FireException));
    },
  );

  /// Waits for all confirms. Throws the first error among them since the previous flush.
  Future<void> flush() => _run((_) => c.firemq_publisher_flush(_handle));
}

Pointer<c.PublishOptions> _publishOptions(
  _Arena arena,
  bool persistent,
  bool mandatory,
  Properties properties,
  FieldTable headers,
) {
  final options = arena<c.PublishOptions>();
  options.ref
    ..transient = !persistent
    ..mandatory = mandatory
    ..headers = arena.table(headers).ref;
  properties._write(arena, options.ref.properties);
  return options;
}
