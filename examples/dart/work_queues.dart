// Work queues: share tasks between workers, one unacknowledged task each.
import 'dart:convert';
import 'dart:io';

import 'package:firemq/firemq.dart';

Future<void> main() async {
  final client = await Client.connect(Platform.environment['FIREMQ_URL'] ?? 'fire://localhost');
  await client.declareQueue('task_queue.dart');
  for (final n in [1, 2, 3]) {
    await client.publish('', 'task_queue.dart', utf8.encode('task $n'));
  }

  final tasks = await client.subscribe('task_queue.dart', prefetch: 1);
  await for (final task in tasks.take(3)) {
    print(' [x] Done ${task.text}');
    task.ack(); // the broker redelivers the task if the worker fails before this line
  }
  await client.close();
}
