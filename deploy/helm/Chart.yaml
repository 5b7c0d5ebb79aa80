apiVersion: v2
name: firemq
description: Message broker compatible with RabbitMQ clients
type: application
version: 0.5.0
appVersion: 0.5.0
home: https://github.com/firemq/firemq
