part of '../firemq.dart';

/// The messages of a queue, as a single-subscription stream that survives reconnections.
///
/// While the listener is paused, the broker sends at most `prefetch` messages. Cancelling the
/// listener, as leaving an `await for` loop does, unsubscribes. The stream ends with a
/// [FireException] if the broker cancels the subscription or the client closes.
final class Subscription extends Stream<Message> implements Finalizable {
  Subscription._(this._handle) {
    _finalizer.attach(this, _handle);
  }

  static final _finalizer = NativeFinalizer(Native.addressOf(c.firemq_subscription_free));

  final c.Ref _handle;
  late final _messages = _pull(
    next,
    onCancel: () => _nullOn(ErrorKind.closed, unsubscribe()),
    discard: (message) => message.nack(),
  );

  /// The queue's name. A reconnection changes a generated name.
  String get queue => _ownedText((out) => c.firemq_subscription_queue(_handle, out));

  @override
  StreamSubscription<Message> listen(
    void Function(Message message)? onData, {
    Function? onError,
    void Function()? onDone,
    bool? cancelOnError,
  }) => _messages.listen(onData, onError: onError, onDone: onDone, cancelOnError: cancelOnError);

  /// Waits for one message, or returns null after [unsubscribe]. Unlike [Future.timeout], an
  /// expired [timeout] loses no message.
  Future<Message?> next({Duration? timeout}) => _nullOn(
    ErrorKind.unsubscribed,
    _query<c.Ref, Message>(
      timeout: timeout,
      (_, out) => c.firemq_next(_handle, out),
      (out) => Message._take(out.value),
    ),
  );

  /// Ends the subscription and requeues its buffered messages. With `noAck`, [next] still returns
  /// them. Messages already received can still be settled.
  Future<void> unsubscribe() => _run((_) => c.firemq_unsubscribe(_handle));
}
