part of '../firemq.dart';

/// Awaiting a ready call runs only microtasks. Every so many calls go through the event loop, so
/// that a busy producer or consumer does not starve timers and I/O.
const _callsPerTurn = 64;
var _calls = 0;

final _sinceTurn = Stopwatch()..start();
Future<void>? _nextTurn;

/// Runs the event loop once per millisecond. A receiver awaits it before taking a message, so that
/// a signal during a synchronous handler takes effect first. Sharing the future keeps call order.
Future<void>? _yieldIfDue() {
  if (_sinceTurn.elapsedMilliseconds == 0) return null;
  return _nextTurn ??= Zone.root.run(
    () => Future(() {
      _nextTurn = null;
      _sinceTurn.reset();
    }),
  );
}

/// Starts an operation, waits for it, and converts its output with [read]. The library copies the
/// arguments, and keeps alive what a pending call needs even if its handle is finalized.
Future<R> _query<T extends NativeType, R>(
  c.Call Function(_Arena arena, Pointer<T> out) start,
  R Function(Pointer<T> out) read, {
  Duration? timeout,
}) async {
  final outputs = _Arena();
  try {
    final out = outputs.allocate<T>(sizeOf<c.Queue>()); // the largest output
    await _run((arena) => start(arena, out), timeout: timeout);
    return read(out);
  } finally {
    outputs.release();
  }
}

/// Starts an operation and waits for it.
Future<void> _run(c.Call Function(_Arena arena) start, {Duration? timeout}) async {
  final call = _Arena.scope(start);
  if (++_calls % _callsPerTurn != 0 && c.firemq_ready(call, 0)) {
    return _check(c.firemq_wait(call, 0));
  }
  return _finish(call, timeout: timeout);
}

/// The port keeps the isolate alive only during the wait.
Future<void> _finish(c.Call call, {Duration? timeout}) async {
  final error = Completer<int>();
  final port = RawReceivePort(error.complete, 'firemq');
  try {
    // The library waits forever if the timeout is negative.
    final timeoutMs = timeout == null ? -1 : (timeout.isNegative ? 0 : timeout.inMilliseconds);
    final context = Pointer<Void>.fromAddress(port.sendPort.nativePort);
    _check(c.firemq_then(call, timeoutMs, _postToPort, context));
    _check(Pointer.fromAddress(await error.future));
  } finally {
    port.close();
  }
}

String _ownedText(Pointer<c.Error> Function(Pointer<c.Str> out) get) => _Arena.scope((arena) {
  final out = arena<c.Str>();
  _check(get(out));
  return out.ref.take();
});

/// Completes with null if the call fails with [kind].
Future<T?> _nullOn<T>(ErrorKind kind, Future<T> call) async {
  try {
    return await call;
  } on FireException catch (error) {
    if (error.kind != kind) rethrow;
    return null;
  }
}

/// A stream that calls [step] only while its listener is not paused, and ends on false or an error.
Stream<T> _pull<T extends Object>(
  Future<bool> Function(Sink<T> sink) step, {
  Future<void> Function()? onCancel,
}) {
  // Synchronous delivery lets the listener pause before the next value is requested.
  final controller = StreamController<T>(sync: true);
  var resumed = Completer<void>();
  var ended = false;

  void wake() {
    resumed.complete();
    resumed = Completer();
  }

  controller
    ..onResume = wake
    ..onCancel = () {
      wake();
      return ended ? null : onCancel?.call();
    }
    ..onListen = () async {
      try {
        while (true) {
          await _yieldIfDue();
          if (controller.isPaused) {
            await resumed.future;
          } else if (!controller.hasListener || !await step(controller)) {
            break;
          }
        }
        ended = true;
      } on FireException catch (error, trace) {
        ended = true;
        controller.addError(error, trace);
      }
      await controller.close();
    };
  return controller.stream;
}
