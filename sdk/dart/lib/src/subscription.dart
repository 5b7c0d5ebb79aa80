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
  late final _messages = _pull(_poll, onCancel: () => _nullOn(ErrorKind.closed, unsubscribe()));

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
  Future<Message?> next({Duration? timeout}) async {
    await _yieldIfDue();
    return _nullOn(
      ErrorKind.unsubscribed,
      _query<c.Ref, Message>(
        timeout: timeout,
        (_, out) => c.firemq_next(_handle, out),
        (out) => Message._take(out.value),
      ),
    );
  }

  /// Ends the subscription and requeues its buffered messages. With `noAck`, [next] still returns
  /// them. Messages already received can still be settled.
  Future<void> unsubscribe() => _run((_) => c.firemq_unsubscribe(_handle));

  /// Takes and delivers a message without an await in between. A listener that pauses or cancels
  /// therefore leaves every other message in the buffer, whose return counts toward no limit.
  Future<bool> _poll(Sink<Message> sink) async {
    final outputs = _Arena();
    try {
      final out = outputs<c.Ref>();
      final call = c.firemq_poll(_handle, out);
      c.firemq_ready(call, 0) ? _check(c.firemq_wait(call, 0)) : await _finish(call);
      if (out.value != nullptr) sink.add(Message._take(out.value));
      return true;
    } on FireException catch (error) {
      if (error.kind != ErrorKind.unsubscribed) rethrow;
      return false;
    } finally {
      outputs.release();
    }
  }
}
