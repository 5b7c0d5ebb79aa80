apiVersion: v2
name: firemq
description: Message broker compatible with RabbitMQ clients
type: application
version: 0.2.0
appVersion: 0.2.0
home: https://github.com/firemq/firemq
