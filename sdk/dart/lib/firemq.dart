/// The client for the FireMQ message broker. Start with [Client.connect].
library;

import 'dart:async';
import 'dart:convert';
import 'dart:ffi';
import 'dart:io';
import 'dart:isolate';
import 'dart:typed_data';

import 'src/native.dart' as c;

part 'src/arena.dart';
part 'src/call.dart';
part 'src/client.dart';
part 'src/error.dart';
part 'src/loader.dart';
part 'src/message.dart';
part 'src/options.dart';
part 'src/publisher.dart';
part 'src/subscription.dart';
