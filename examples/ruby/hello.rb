# frozen_string_literal: true

# Publishes one message and receives it.

require 'firemq'

FireMQ.connect(ENV.fetch('FIREMQ_URL', 'fire://localhost')) do |client|
  client.declare_queue('hello.ruby')
  client.publish('', 'hello.ruby', 'Hello World!')
  puts " [x] Sent 'Hello World!'"

  message = client.subscribe('hello.ruby').receive
  puts " [x] Received '#{message.text}'"
  message.ack
end
