# frozen_string_literal: true

require 'firemq'
require_relative 'load'

# Runs the load with this SDK.
class WithFireMQ
  def initialize
    @client = FireMQ.connect(ENV.fetch('FIREMQ_URL'))
    @publisher = @client.publisher(window: Load::WINDOW)
  end

  def declare = @client.declare_queue(exclusive: true).name
  def delete(queue) = @client.delete_queue(queue)
  def publish_one(queue) = @client.publish('', queue, Load::BODY, **Load::OPTIONS)

  def publish_batch(queue)
    Load::WINDOW.times { @publisher.publish('', queue, Load::BODY, **Load::OPTIONS) }
    @publisher.flush
  end

  def consume(queue, count)
    @client.subscribe(queue, prefetch: Load::WINDOW) do |delivery|
      raise 'wrong message' unless delivery.body == Load::BODY && delivery.headers['attempt'] == 1

      delivery.ack
      break if (count -= 1).zero?
    end
  end
end

Load.run(WithFireMQ.new)
