part of '../firemq.dart';

/// A queue's name, and its numbers of ready messages and consumers.
typedef QueueInfo = ({String name, int messages, int consumers});

// The order is that of the FIREMQ_EVENT_ constants, which start at 1.
/// An error that belongs to no call, a change of the connection, or flow control for publishers.
enum EventKind { error, disconnected, reconnected, blocked, unblocked }

/// An event, with its cause for [EventKind.error] and [EventKind.disconnected].
typedef ClientEvent = ({EventKind kind, FireException? error});

/// A connection. After a loss, it recovers its topology, subscriptions and unconfirmed publishes.
///
/// Methods throw [FireException]. A client belongs to one isolate. Call [close] before the program
/// ends, or its last acknowledgements may not be sent.
final class Client implements Finalizable {
  Client._(this._handle) {
    _finalizer.attach(this, _handle);
  }

  static final _finalizer = NativeFinalizer(Native.addressOf(c.firemq_client_free));

  final c.Ref _handle;

  /// Connects to a `fire://`, `fires://`, `ws://` or `wss://` URL. The host can be a list of
  /// cluster nodes, as in `fire://a,b:5683/vhost`. A failed first connection is not retried.
  ///
  /// [user], [password] and [vhost] replace those of the URL. [caFile] has PEM certificates to
  /// trust in addition to the system's. [certFile] and [keyFile] enable mutual TLS. A zero
  /// [heartbeat] disables heartbeats, and a null [reconnect] disables reconnection.
  static Future<Client> connect(
    String url, {
    String? name,
    String? user,
    String? password,
    String? vhost,
    String? caFile,
    String? certFile,
    String? keyFile,
    Duration heartbeat = const Duration(seconds: 30),
    Duration timeout = const Duration(seconds: 10),
    Reconnect? reconnect = const Reconnect(),
  }) => _query<c.Ref, Client>((arena, out) {
    libraryVersion; // loads the library
    final options = arena<c.ConnectOptions>();
    options.ref
      ..name = arena.text(name ?? 'firemq-dart')
      ..user = arena.text(user)
      ..password = arena.text(password)
      ..vhost = arena.text(vhost)
      ..caFile = arena.text(caFile)
      ..certFile = arena.text(certFile)
      ..keyFile = arena.text(keyFile)
      ..heartbeatSeconds = heartbeat == Duration.zero
          ? -1
          : _positive('heartbeat in seconds', heartbeat.inSeconds)
      ..timeoutMs = _positive('timeout in milliseconds', timeout.inMilliseconds)
      ..noReconnect = reconnect == null;
    reconnect?._write(options.ref);
    return c.firemq_connect(arena.text(url), options, out);
  }, (out) => Client._(out.value));

  /// The connection's name in the management API. A reconnection changes it.
  String get connectionId => _ownedText((out) => c.firemq_conn_id(_handle, out));

  /// The broker's name and version.
  String get server => _ownedText((out) => c.firemq_server(_handle, out));

  /// Sends buffered output, closes the connection and fails pending calls with [ErrorKind.closed].
  /// Flush publishers first. Closing again does nothing.
  Future<void> close() => _run((_) => c.firemq_close(_handle));

  /// Completes with the reason when the client is closed.
  late final Future<FireException> closed = _run((_) => c.firemq_closed(_handle)).then(
    (_) => throw StateError('BUG: firemq_closed reported no reason'),
    onError: (Object reason) => reason as FireException,
  );

  /// The results of [nextEvent], as a single-subscription stream.
  late final Stream<ClientEvent> events = _pull((sink) async {
    final event = await nextEvent();
    if (event != null) sink.add(event);
    return event != null;
  });

  /// Waits for an event, or returns null once the client is closed. The client keeps the newest 256
  /// unread events.
  Future<ClientEvent?> nextEvent({Duration? timeout}) => _nullOn(
    ErrorKind.closed,
    _query<c.Event, ClientEvent>(
      timeout: timeout,
      (_, out) => c.firemq_next_event(_handle, out),
      (out) => (kind: EventKind.values[out.ref.kind - 1], error: _takeError(out.ref.error)),
    ),
  );

  /// Replaces the password or access token with another of the same user, also for reconnections.
  Future<void> updateSecret(String secret) =>
      _run((arena) => c.firemq_update_secret(_handle, arena.text(secret)));

  /// Creates a queue, or checks that the existing one is equivalent. The broker generates a name if
  /// [name] is empty. By default a queue is durable unless it is [exclusive].
  Future<QueueInfo> declareQueue(
    String name, {
    bool? durable,
    bool exclusive = false,
    bool autoDelete = false,
    bool passive = false,
    FieldTable args = const {},
  }) => _query<c.Queue, QueueInfo>(
    (arena, out) {
      final options = arena<c.QueueOptions>();
      options.ref
        ..transient = !(durable ?? !exclusive)
        ..exclusive = exclusive
        ..autoDelete = autoDelete
        ..passive = passive
        ..args = arena.table(args).ref;
      return c.firemq_declare_queue(_handle, arena.text(name), options, out);
    },
    (out) => (name: out.ref.name.take(), messages: out.ref.messages, consumers: out.ref.consumers),
  );

  /// Deletes a queue and returns its number of messages. A missing queue is not an error.
  Future<int> deleteQueue(String name, {bool ifUnused = false, bool ifEmpty = false}) =>
      _query<Uint64, int>(
        (arena, out) => c.firemq_delete_queue(_handle, arena.text(name), ifUnused, ifEmpty, out),
        (out) => out.value,
      );

  /// Removes the ready messages of a queue and returns their number.
  Future<int> purgeQueue(String name) => _query<Uint64, int>(
    (arena, out) => c.firemq_purge_queue(_handle, arena.text(name), out),
    (out) => out.value,
  );

  /// Creates an exchange of a [type] such as direct, fanout, topic or headers, or checks that the
  /// existing one is equivalent.
  Future<void> declareExchange(
    String name,
    String type, {
    bool durable = true,
    bool autoDelete = false,
    bool internal = false,
    bool passive = false,
    FieldTable args = const {},
  }) => _run((arena) {
    final options = arena<c.ExchangeOptions>();
    options.ref
      ..transient = !durable
      ..autoDelete = autoDelete
      ..internal = internal
      ..passive = passive
      ..args = arena.table(args).ref;
    return c.firemq_declare_exchange(_handle, arena.text(name), arena.text(type), options);
  });

  /// Deletes an exchange. A missing exchange is not an error.
  Future<void> deleteExchange(String name, {bool ifUnused = false}) =>
      _run((arena) => c.firemq_delete_exchange(_handle, arena.text(name), ifUnused));

  /// Routes the messages of [exchange] that match [key] to [queue].
  Future<void> bindQueue(String queue, String exchange, String key, {FieldTable args = const {}}) =>
      _binding(c.firemq_bind_queue, queue, exchange, key, args);

  /// Removes a binding. A missing binding is not an error.
  Future<void> unbindQueue(
    String queue,
    String exchange,
    String key, {
    FieldTable args = const {},
  }) => _binding(c.firemq_unbind_queue, queue, exchange, key, args);

  /// Routes the messages of the exchange [from] that match [key] to the exchange [to].
  Future<void> bindExchange(String to, String from, String key, {FieldTable args = const {}}) =>
      _binding(c.firemq_bind_exchange, to, from, key, args);

  /// Removes a binding between exchanges. A missing binding is not an error.
  Future<void> unbindExchange(String to, String from, String key, {FieldTable args = const {}}) =>
      _binding(c.firemq_unbind_exchange, to, from, key, args);

  Future<void> _binding(
    c.Call Function(c.Ref, c.Str, c.Str, c.Str, Pointer<c.Table>) change,
    String to,
    String from,
    String key,
    FieldTable args,
  ) => _run((a) => change(_handle, a.text(to), a.text(from), a.text(key), a.table(args)));

  /// Publishes a message and completes with the broker's confirm. Messages are sent in call order.
  /// The exchange `''` routes to the queue named [key].
  Future<void> publish(
    String exchange,
    String key,
    List<int> body, {
    bool persistent = true,
    bool mandatory = false,
    Properties properties = const Properties(),
    FieldTable headers = const {},
    Duration? timeout,
  }) => _run(
    timeout: timeout,
    (arena) => c.firemq_publish(
      _handle,
      arena.text(exchange),
      arena.text(key),
      arena.bytes(body),
      _publishOptions(arena, persistent, mandatory, properties, headers),
    ),
  );

  /// Creates a publisher with up to [window] unconfirmed messages.
  Publisher publisher({int window = 1000}) => _Arena.scope((arena) {
    final out = arena<c.Ref>();
    _check(c.firemq_publisher_new(_handle, _positive('window', window), out));
    return Publisher._(out.value);
  });

  /// Starts a consumer with at most [prefetch] unacknowledged messages.
  ///
  /// [offset] and [consumerName] are only for streams. A subscription starts after the offset that
  /// [commitOffset] stored under [consumerName], or else at [offset].
  Future<Subscription> subscribe(
    String queue, {
    int prefetch = 100,
    bool noAck = false,
    bool exclusive = false,
    String? tag,
    FieldTable args = const {},
    Offset? offset,
    String? consumerName,
  }) => _query<c.Ref, Subscription>((arena, out) {
    final options = arena<c.SubscribeOptions>();
    options.ref
      ..prefetch = _positive('prefetch', prefetch)
      ..noAck = noAck
      ..exclusive = exclusive
      ..tag = arena.text(tag)
      ..args = arena.table(args).ref;
    if (offset == null && consumerName == null) {
      return c.firemq_subscribe(_handle, arena.text(queue), options, out);
    }
    final start = offset ?? Offset.next;
    final from = arena<c.StreamOptions>();
    from.ref
      ..consumerName = arena.text(consumerName)
      ..offset = start._kind
      ..value = _inRange('offset', start._value);
    return c.firemq_subscribe_stream(_handle, arena.text(queue), from, options, out);
  }, (out) => Subscription._(out.value));

  /// Durably stores the offset of the last message that the named consumer has processed.
  Future<void> commitOffset(String stream, String consumerName, int offset) => _run((arena) {
    _inRange('offset', offset);
    return c.firemq_commit_offset(_handle, arena.text(stream), arena.text(consumerName), offset);
  });

  /// Fetches one message, or returns null if the queue is empty.
  Future<Message?> get(String queue, {bool noAck = false}) => _query<c.Ref, Message?>(
    (arena, out) => c.firemq_get(_handle, arena.text(queue), noAck, out),
    (out) => out.value == nullptr ? null : Message._take(out.value),
  );

  /// Acknowledges by [Message.tag]. An unknown or settled tag causes an [EventKind.error].
  void ack(int tag, {bool multiple = false}) =>
      _check(c.firemq_ack(_handle, _inRange('tag', tag), multiple));

  /// Rejects by [Message.tag], with the rules of [ack].
  void nack(int tag, {bool multiple = false, bool requeue = true}) =>
      _check(c.firemq_nack(_handle, _inRange('tag', tag), multiple, requeue));
}
