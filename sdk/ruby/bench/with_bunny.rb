# frozen_string_literal: true

require 'bunny'
require_relative 'load'

# Runs the load with Bunny over AMQP 0-9-1.
class WithBunny
  def initialize
    @channel = Bunny.new(ENV.fetch('AMQP_URL')).start.create_channel
    @channel.confirm_select
    @channel.prefetch(Load::WINDOW)
  end

  def declare = @channel.queue_declare('', exclusive: true).queue
  def delete(queue) = @channel.queue_delete(queue)
  def publish_one(queue) = publish(queue, 1)
  def publish_batch(queue) = publish(queue, Load::WINDOW)

  def consume(queue, count)
    done = Queue.new
    consumer = Bunny::Consumer.new(@channel, queue, @channel.generate_consumer_tag, false)
    consumer.on_delivery do |delivery, properties, body|
      raise 'wrong message' unless body == Load::BODY && properties.headers['attempt'] == 1

      @channel.ack(delivery.delivery_tag)
      done.close if (count -= 1).zero?
    end
    @channel.basic_consume_with(consumer)
    done.pop
    consumer.cancel
  end

  private

  def publish(queue, count)
    count.times { @channel.basic_publish(Load::BODY, '', queue, Load::OPTIONS.dup) }
    raise 'a message was rejected' unless @channel.wait_for_confirms
  end
end

Load.run(WithBunny.new)
