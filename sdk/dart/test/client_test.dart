// Tests what the conformance suite cannot see: streams, isolates and argument checks. It needs a
// new broker at FIREMQ_URL. It also tests that the program exits, because it never calls exit.
import 'dart:async';
import 'dart:convert';
import 'dart:io';
import 'dart:isolate';
import 'dart:typed_data';

import 'package:firemq/firemq.dart';

final url = Platform.environment['FIREMQ_URL']!;

Future<void> main() async {
  for (final MapEntry(key: name, value: test) in tests.entries) {
    final client = await Client.connect(url);
    await client.declareQueue(name);
    await test(client, name).timeout(const Duration(minutes: 1));
    await client.close();
    print('ok $name');
  }
  print('passed');
}

final tests = <String, Future<void> Function(Client client, String queue)>{
  'a paused listener receives nothing, and cancelling requeues': (client, queue) async {
    await fill(client, queue, 10);
    final received = StreamController<Message>();
    final listener = (await client.subscribe(queue, prefetch: 2)).listen(null);
    listener.onData((message) {
      listener.pause();
      received.add(message);
    });
    final messages = StreamIterator(received.stream);
    for (final expected in ['0', '1']) {
      listener.resume();
      await messages.moveNext();
      expect(messages.current.text, expected);
      messages.current.ack();
    }
    await ready(client, queue, 6);
    await listener.cancel();
    await ready(client, queue, 8);
  },
  'a message that arrives during a pause is released on cancel': (client, queue) async {
    await client.deleteQueue(queue);
    await client.declareQueue(queue, args: {'x-queue-type': 'quorum', 'x-delivery-limit': 0});
    final listener = (await client.subscribe(queue)).listen((_) => throw StateError('delivered'));
    await ready(client, queue, 0); // the stream is waiting for a message by now
    listener.pause();
    await fill(client, queue, 1);
    await ready(client, queue, 0);
    await listener.cancel();
    await ready(client, queue, 1);
  },
  'an event during a synchronous handler precedes the next message': (client, queue) async {
    await fill(client, queue, 10);
    for (final asStream in [true, false]) {
      final subscription = await client.subscribe(queue);
      await ready(client, queue, 0);
      var handled = 0;
      bool handle(Message? message) {
        if (message == null) return false;
        if (++handled == 1) Timer.run(() => subscription.unsubscribe().ignore());
        sleep(const Duration(milliseconds: 2)); // the handler's work
        message.ack();
        return true;
      }

      if (asStream) await subscription.forEach(handle);
      while (handle(await subscription.next())) {}
      expect(handled, 1);
    }
    await ready(client, queue, 8);
  },
  'leaving a loop unsubscribes': (client, queue) async {
    await fill(client, queue, 5);
    await for (final message in await client.subscribe(queue)) {
      message.ack();
      if (message.text == '1') break;
    }
    expect((await client.declareQueue(queue)).consumers, 0);
    await ready(client, queue, 3);
  },
  'the stream ends on unsubscribe and fails on deletion': (client, queue) async {
    final subscription = await client.subscribe(queue);
    final messages = subscription.toList();
    expect(subscription.queue, queue);
    await subscription.unsubscribe();
    expect(await messages, <Message>[]);
    final cancelled = fails(.cancelled, (await client.subscribe(queue)).toList);
    await client.deleteQueue(queue);
    await cancelled;
  },
  'close ends every wait': (client, queue) async {
    final subscription = await client.subscribe(queue);
    final waits = [fails(.closed, subscription.next), fails(.closed, subscription.toList)];
    final (events, closed) = (client.events.toList(), client.closed);
    await client.close();
    await waits.wait;
    expect(await events, <ClientEvent>[]);
    expect((await closed).kind, ErrorKind.closed);
    await fails(.closed, () => client.get(queue));
  },
  'a timeout loses no message': (client, queue) async {
    final subscription = await client.subscribe(queue);
    await fails(.timeout, () => subscription.next(timeout: const Duration(seconds: -1)));
    await fill(client, queue, 1);
    expect((await subscription.next())?.text, '0');
  },
  'ready calls do not starve timers': (client, queue) async {
    await client.close();
    var fired = false;
    Timer.run(() => fired = true);
    for (var i = 0; i < 1000; i++) {
      await client.close();
    }
    expect(fired, true);
  },
  'an isolate can end while it waits': (client, queue) async {
    await Isolate.run(() async {
      final other = await Client.connect(url);
      unawaited((await other.subscribe(queue)).next());
      await Future(() {}); // next can yield once before it starts to wait
    });
    await fill(client, queue, 1); // completes the call of the ended isolate
    await ready(client, queue, 1);
  },
  'a message is settled once': (client, queue) async {
    await fill(client, queue, 3);
    final [first, second, third] = [for (var i = 0; i < 3; i++) (await client.get(queue))!];
    second.ack(multiple: true);
    first.nack();
    second.nack();
    third.reject();
    expect(await client.get(queue), null);
    await fails(.timeout, () => client.nextEvent(timeout: Duration.zero));
    client.ack(first.tag);
    expect((await client.events.first).error?.code, 406);
  },
  'flush reports the first error': (client, queue) async {
    final publisher = client.publisher(window: 2);
    await publisher.publish('', 'missing', [], mandatory: true);
    await publisher.publish('', queue, [], headers: {'binary': Uint8List(2)});
    await fails(.unroutable, publisher.flush);
    expect(publisher.inFlight, 0);
    expect((await client.get(queue))?.headers['binary'] is Uint8List, true);
  },
  'options replace the URL': (client, queue) async {
    await fails(.server, () => Client.connect(url, password: 'wrong'));
    await fails(.server, () => Client.connect(url, user: 'missing'));
    await fails(.server, () => Client.connect(url, vhost: 'missing'));
    await client.updateSecret('guest');
    expect(client.server.toLowerCase().contains('firemq'), true);
  },
  'invalid arguments are rejected': (client, queue) async {
    final cycle = <Object?>[];
    cycle.add(cycle);
    for (final value in [
      cycle,
      DateTime(2000),
      <int, int>{1: 1},
    ]) {
      await fails(.invalid, () => client.publish('', queue, [], headers: {'key': value}));
    }
    const properties = Properties(priority: 256);
    await fails(.invalid, () => client.publish('', queue, [], properties: properties));
    await fails(.invalid, () => client.subscribe(queue, prefetch: 0));
    await fails(.invalid, () => client.subscribe(queue, offset: const .at(-1)));
    await fails(.invalid, () => Client.connect(url, certFile: 'without-key.pem'));
    await fails(.invalid, () => Client.connect(url, heartbeat: const Duration(milliseconds: 1)));
  },
};

void expect(Object? got, Object? want) {
  if ('$got' != '$want') throw StateError('got $got, want $want');
}

Future<void> fails(ErrorKind kind, Future<void> Function() call) async {
  try {
    await call();
  } on FireException catch (error) {
    return expect(error.kind, kind);
  }
  throw StateError('got success, want $kind');
}

Future<void> fill(Client client, String queue, int count) =>
    [for (var i = 0; i < count; i++) client.publish('', queue, utf8.encode('$i'))].wait;

/// Waits until the queue has [count] ready messages.
Future<void> ready(Client client, String queue, int count) =>
    Future.doWhile(() async => (await client.declareQueue(queue, passive: true)).messages != count);
