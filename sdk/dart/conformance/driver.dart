// The conformance driver, which follows spec/conformance.md.
import 'dart:async';
import 'dart:convert';
import 'dart:io';
import 'dart:typed_data';

import 'package:firemq/firemq.dart';

typedef Json = Map<String, Object?>;

Future<void> main() async {
  final driver = Driver();
  await for (final line in stdin.transform(utf8.decoder).transform(const LineSplitter())) {
    final command = jsonDecode(line) as Json;
    final reply = {'id': command['id']};
    try {
      reply.addAll({'ok': true, 'result': await driver.run(command)});
    } on FireException catch (error) {
      reply.addAll({'ok': false, 'error': describe(error)});
    }
    stdout.writeln(jsonEncode(reply));
  }
  await driver.client?.close();
}

extension on Json {
  T get<T>(String key) => this[key] as T;
}

class Driver {
  Client? client;
  final subscriptions = <String, ({Subscription source, bool noAck})>{};

  Client get connected => client ?? (throw const FireException(.closed, 'not connected'));

  Future<Json> run(Json c) async {
    switch (c['op']) {
      case 'info':
        const features = ['reconnect', 'streams', 'contract', 'workers', 'scram', 'zstd'];
        return {'name': 'firemq', 'version': libraryVersion, 'lang': 'dart', 'features': features};
      case 'connect':
        await client?.close();
        subscriptions.clear();
        client = await Client.connect(
          c.get('url'),
          caFile: Platform.environment['FIREMQ_CA_FILE'],
          reconnect: c.get('reconnect') ? const Reconnect() : null,
        );
        return {'conn_id': connected.connectionId};
      case 'close':
        await client?.close();
      case 'errors':
        return {'errors': await errors()};
      case 'declare_exchange':
        await connected.declareExchange(
          c.get('name'),
          c.get('type'),
          durable: c.get('durable'),
          autoDelete: c.get('auto_delete'),
          internal: c.get('internal'),
          passive: c.get('passive'),
          args: c.get('args'),
        );
      case 'delete_exchange':
        await connected.deleteExchange(c.get('name'), ifUnused: c.get('if_unused'));
      case 'declare_queue':
        final (:name, :messages, :consumers) = await connected.declareQueue(
          c.get('name'),
          durable: c.get('durable'),
          exclusive: c.get('exclusive'),
          autoDelete: c.get('auto_delete'),
          passive: c.get('passive'),
          args: c.get('args'),
        );
        return {'name': name, 'messages': messages, 'consumers': consumers};
      case 'delete_queue':
        final messages = await connected.deleteQueue(
          c.get('name'),
          ifUnused: c.get('if_unused'),
          ifEmpty: c.get('if_empty'),
        );
        return {'messages': messages};
      case 'purge_queue':
        return {'messages': await connected.purgeQueue(c.get('name'))};
      case 'bind' || 'unbind' when c['queue'] != '':
        final change = c['op'] == 'bind' ? connected.bindQueue : connected.unbindQueue;
        await change(c.get('queue'), c.get('exchange'), c.get('key'), args: c.get('args'));
      case 'bind' || 'unbind':
        final change = c['op'] == 'bind' ? connected.bindExchange : connected.unbindExchange;
        await change(c.get('to_exchange'), c.get('exchange'), c.get('key'), args: c.get('args'));
      case 'publish' || 'publish_bytes':
        await connected.publish(
          c.get('exchange'),
          c.get('key'),
          c['op'] == 'publish' ? utf8.encode(c.get('body')) : base64Decode(c.get('body_base64')),
          persistent: c.get('persistent'),
          mandatory: c.get('mandatory'),
          properties: parseProperties(c.get('properties')),
          headers: c.get('headers'),
        );
      case 'publish_many':
        return {'confirmed': await publishMany(c)};
      case 'subscribe' || 'subscribe_stream':
        final source = await connected.subscribe(
          c.get('queue'),
          prefetch: c.get('prefetch'),
          noAck: c.get('no_ack'),
          exclusive: c.get('exclusive'),
          tag: c.get('tag'),
          args: c.get('args'),
          offset: parseOffset(c['offset']),
          consumerName: c.get('name'),
        );
        subscriptions[c.get('sub')] = (source: source, noAck: c.get('no_ack'));
      case 'commit_offset':
        await connected.commitOffset(c.get('queue'), c.get('name'), c.get('offset'));
      case 'next':
        return next(c);
      case 'work':
        return work(c);
      case 'unsubscribe':
        await subscription(c).source.unsubscribe();
      case 'ack':
        connected.ack(int.parse(c.get('tag')), multiple: c.get('multiple'));
      case 'nack':
        final tag = int.parse(c.get('tag'));
        connected.nack(tag, multiple: c.get('multiple'), requeue: c.get('requeue'));
      case 'get':
        final message = await connected.get(c.get('queue'), noAck: c.get('no_ack'));
        return {'message': message?.show(c.get('no_ack')), 'remaining': message?.remaining ?? 0};
      default:
        throw FireException(.invalid, 'unknown op ${c['op']}');
    }
    return {};
  }

  ({Subscription source, bool noAck}) subscription(Json c) =>
      subscriptions[c['sub']] ?? (throw FireException(.invalid, 'no subscription ${c['sub']}'));

  Future<Json> next(Json c) async {
    final (:source, :noAck) = subscription(c);
    try {
      final message = await source.next(timeout: Duration(milliseconds: c.get('timeout_ms')));
      return {'message': message?.show(noAck), if (message == null) 'cancelled': true};
    } on FireException catch (error) {
      if (error.kind != .timeout && error.kind != .cancelled) rethrow;
      return {'message': null, if (error.kind == .cancelled) 'cancelled': true};
    }
  }

  Future<Json> work(Json c) async {
    final source = subscription(c).source;
    final done = Completer<void>();
    final listener = source.listen(
      null,
      onDone: done.complete,
      onError: done.completeError,
      cancelOnError: true,
    );
    var handled = 0;
    var bytes = 0;
    listener.onData((message) {
      bytes += message.body.length;
      if (++handled == c['count']) {
        c['stop'] == 'cancel' ? done.complete(listener.cancel()) : source.unsubscribe().ignore();
      }
      message.ack();
    });
    await done.future;
    return {'handled': handled, 'bytes': bytes};
  }

  Future<int> publishMany(Json c) async {
    final publisher = connected.publisher();
    final results = StreamController<FireException?>();
    final int count = c.get('count');
    for (var i = 0; i < count; i++) {
      await publisher.publish(
        c.get('exchange'),
        c.get('key'),
        utf8.encode('${c['body']}-$i'),
        persistent: c.get('persistent'),
        onConfirm: results.add,
      );
    }
    var confirmed = 0;
    await for (final error in results.stream.take(count)) {
      if (error == null) confirmed++;
      if (error != null && error.kind == .closed) throw error;
    }
    return confirmed;
  }

  Future<List<Json>> errors() async {
    final errors = <Json>[];
    try {
      while (true) {
        final event = await client?.nextEvent(timeout: Duration.zero);
        if (event == null) break;
        if (event case (kind: .error, :final error?)) errors.add(describe(error));
      }
    } on FireException catch (error) {
      if (error.kind != .timeout) rethrow;
    }
    return errors;
  }
}

Json describe(FireException error) => {
  'kind': error.kind == .io ? 'closed' : error.kind.name,
  'code': error.code,
  'message': error.message,
};

Offset? parseOffset(Object? offset) => switch (offset) {
  'first' => .first,
  'last' => .last,
  'next' => .next,
  int() => .at(offset),
  {'ts': final int ms} => .time(DateTime.fromMillisecondsSinceEpoch(ms)),
  {'age': final int seconds} => .age(Duration(seconds: seconds)),
  _ => null,
};

Properties parseProperties(Json p) => Properties(
  contentType: p.get('content_type'),
  contentEncoding: p.get('content_encoding'),
  correlationId: p.get('correlation_id'),
  replyTo: p.get('reply_to'),
  messageId: p.get('message_id'),
  type: p.get('type'),
  userId: p.get('user_id'),
  appId: p.get('app_id'),
  expiration: p['expiration'] == null ? null : Duration(milliseconds: p.get('expiration')),
  timestamp: p.get('timestamp'),
  priority: p.get('priority'),
);

Object? showValue(Object? value) => switch (value) {
  Uint8List() => base64Encode(value),
  List<Object?>() => value.map(showValue).toList(),
  Json() => value.map((key, item) => MapEntry(key, showValue(item))),
  _ => value,
};

extension on Message {
  String? get textOrNull {
    try {
      return text;
    } on FormatException {
      return null;
    }
  }

  Json show(bool noAck) => {
    'body': textOrNull,
    'body_base64': base64Encode(body),
    'exchange': exchange,
    'routing_key': routingKey,
    'redelivered': redelivered,
    'tag': noAck ? '' : '$tag',
    'offset': offset,
    'headers': showValue(headers),
    'properties': {
      'content_type': ?properties.contentType,
      'content_encoding': ?properties.contentEncoding,
      'correlation_id': ?properties.correlationId,
      'reply_to': ?properties.replyTo,
      'message_id': ?properties.messageId,
      'type': ?properties.type,
      'user_id': ?properties.userId,
      'app_id': ?properties.appId,
      'expiration': ?properties.expiration?.inMilliseconds,
      'timestamp': ?properties.timestamp,
      'priority': ?properties.priority,
    },
  };
}
