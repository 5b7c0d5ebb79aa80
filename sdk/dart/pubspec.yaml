name: firemq
description: The Dart client for FireMQ, a message broker.
version: 0.5.0
publish_to: none

environment:
  sdk: ^3.12.0

platforms:
  linux:
  macos:
