// Hello world: send one message to a queue and receive it.
import 'dart:convert';
import 'dart:io';

import 'package:firemq/firemq.dart';

Future<void> main() async {
  final client = await Client.connect(Platform.environment['FIREMQ_URL'] ?? 'fire://localhost');
  await client.declareQueue('hello.dart');

  await client.publish('', 'hello.dart', utf8.encode('Hello World!')); // waits for the fsync
  print(" [x] Sent 'Hello World!'");

  final messages = await client.subscribe('hello.dart');
  final message = await messages.first;
  print(" [x] Received '${message.text}'");
  message.ack();
  await client.close();
}
