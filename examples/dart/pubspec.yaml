name: firemq_examples
publish_to: none

environment:
  sdk: ^3.12.0

dependencies:
  firemq:
    path: ../../sdk/dart
