// Sends a million messages through the broker at FIREMQ_URL, and prints the resident memory in
// bytes after each 100,000.
import 'dart:io';
import 'dart:typed_data';

import 'package:firemq/firemq.dart';

Future<void> main() async {
  const batch = 1000;
  const properties = Properties(contentType: 'text/plain');
  final body = Uint8List(256);
  final client = await Client.connect(Platform.environment['FIREMQ_URL']!);
  final queue = (await client.declareQueue('', exclusive: true)).name;
  final publisher = client.publisher();

  Future<void> publishBatch() async {
    for (var i = 0; i < batch; i++) {
      await publisher.publish('', queue, body, properties: properties, headers: {'index': i});
    }
    await publisher.flush();
  }

  var received = 0;
  await publishBatch();
  await for (final message in await client.subscribe(queue, prefetch: batch)) {
    // The garbage collector has to free the messages that are not settled individually.
    if (++received % 2 == 0) message.ack(multiple: true);
    if (received % 100000 == 0) print(ProcessInfo.currentRss);
    if (received == 1000000) break;
    if (received % batch == 0) await publishBatch();
  }
  await client.close();
}
