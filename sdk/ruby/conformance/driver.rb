# frozen_string_literal: true

require 'firemq'
require 'json'

# The Ruby SDK's driver for the conformance suite. spec/conformance.md describes its protocol.
# Each op is a method with the command's fields as keywords. It returns a Hash if it has a result.
class Driver
  KINDS = {
    FireMQ::InvalidError => 'invalid', FireMQ::ServerError => 'server',
    FireMQ::UnroutableError => 'unroutable', FireMQ::NackedError => 'nacked',
    FireMQ::ClosedError => 'closed', FireMQ::ConnectionError => 'closed'
  }.freeze

  def run(command)
    result = public_send("op_#{command[:op]}", **command.except(:id, :op))
    { id: command[:id], ok: true, result: result.is_a?(Hash) ? result : {} }
  rescue FireMQ::Error => e
    error = { kind: KINDS.fetch(e.class), code: e.code, message: e.message }
    { id: command[:id], ok: false, error: }
  end

  def op_info
    features = %w[reconnect streams contract workers scram zstd]
    { name: 'firemq-ruby', version: FireMQ::VERSION, lang: 'ruby', features: }
  end

  def op_connect(url:, reconnect:)
    op_close
    @client = nil
    @subscriptions = {}
    @client = FireMQ.connect(url, reconnect:, ca_file: ENV.fetch('FIREMQ_CA_FILE', nil))
    { conn_id: client.connection_id }
  end

  def op_close = @client&.close

  def op_errors
    errors = []
    while (event = client.next_event(timeout: 0))
      errors << { code: event.error.code, message: event.error.message } if event.kind == :error
    end
    { errors: }
  rescue FireMQ::ClosedError
    { errors: }
  end

  def op_declare_exchange(name:, type:, **options) = client.declare_exchange(name, type, **options)
  def op_delete_exchange(name:, **options) = client.delete_exchange(name, **options)
  def op_declare_queue(name:, **options) = client.declare_queue(name, **options).to_h
  def op_delete_queue(name:, **options) = { messages: client.delete_queue(name, **options) }
  def op_purge_queue(name:) = { messages: client.purge_queue(name) }
  def op_bind(**fields) = change_binding('bind', **fields)
  def op_unbind(**fields) = change_binding('unbind', **fields)
  def op_commit_offset(queue:, name:, offset:) = client.commit_offset(queue, name, offset)
  def op_unsubscribe(sub:) = @subscriptions.fetch(sub).first.unsubscribe
  def op_ack(tag:, **options) = client.ack(Integer(tag), **options)
  def op_nack(tag:, **options) = client.nack(Integer(tag), **options)
  def op_publish_bytes(body_base64:, **rest) = op_publish(body: body_base64.unpack1('m'), **rest)

  def op_publish(exchange:, key:, body:, properties:, **options)
    properties[:expiration] &&= properties[:expiration] / 1000r
    client.publish(exchange, key, body, **properties, **options)
  end

  def op_publish_many(exchange:, key:, count:, body:, persistent:)
    publisher = client.publisher
    confirms = Array.new(count) do |i|
      publisher.publish(exchange, key, "#{body}-#{i}", persistent:, confirm: true)
    end
    { confirmed: confirms.count { confirmed?(_1) } }
  end

  def op_subscribe(sub:, queue:, **options)
    @subscriptions[sub] = [client.subscribe(queue, **options), options[:no_ack]]
  end

  def op_subscribe_stream(sub:, queue:, offset:, name:, **options)
    offset = offset.to_sym if offset.is_a?(String)
    offset = Time.at(offset[:ts] / 1000r) if offset in { ts: Integer }
    subscription = client.subscribe_stream(queue, offset:, consumer_name: name, **options)
    @subscriptions[sub] = [subscription, options[:no_ack]]
  end

  def op_next(sub:, timeout_ms:)
    subscription, no_ack = @subscriptions.fetch(sub)
    { message: describe(subscription.receive(timeout: timeout_ms / 1000r), no_ack) }
  rescue FireMQ::CancelledError, FireMQ::UnsubscribedError
    { message: nil, cancelled: true }
  end

  def op_work(sub:, count:, stop:)
    subscription, = @subscriptions.fetch(sub)
    trap('USR1') { subscription.unsubscribe }
    subscription.each_with_object({ handled: 0, bytes: 0 }) do |delivery, result|
      result[:handled] += 1
      result[:bytes] += delivery.body.bytesize
      if result[:handled] == count
        stop == 'cancel' ? Process.kill('USR1', Process.pid) : subscription.unsubscribe
      end
      delivery.ack
    end
  end

  def op_get(queue:, no_ack:)
    delivery = client.get(queue, no_ack:)
    { message: describe(delivery, no_ack), remaining: delivery&.remaining || 0 }
  end

  private

  def client = @client || raise(FireMQ::ClosedError, 'not connected')

  def change_binding(verb, exchange:, queue:, to_exchange:, key:, args:)
    kind, destination = queue.empty? ? ['exchange', to_exchange] : ['queue', queue]
    client.public_send("#{verb}_#{kind}", destination, exchange, key, args:)
  end

  def confirmed?(confirm)
    confirm.wait
    true
  rescue FireMQ::NackedError
    false
  end

  def describe(delivery, no_ack)
    delivery && {
      body: (delivery.text if delivery.text.valid_encoding?),
      body_base64: [delivery.body].pack('m0'),
      exchange: delivery.exchange, routing_key: delivery.routing_key,
      redelivered: delivery.redelivered?, offset: delivery.offset,
      tag: no_ack ? '' : delivery.tag.to_s,
      properties: describe_properties(delivery.properties), headers: printable(delivery.headers)
    }
  end

  def describe_properties(properties)
    expiration = (properties.expiration * 1000).round if properties.expiration
    properties.to_h.merge(expiration:, timestamp: properties.timestamp&.to_i).compact
  end

  def printable(value)
    case value
    when Hash then value.transform_values { printable(_1) }
    when Array then value.map { printable(_1) }
    when String then value.encoding == Encoding::BINARY ? [value].pack('m0') : value
    else value
    end
  end
end

$stdout.sync = true
driver = Driver.new
$stdin.set_encoding(Encoding::UTF_8).each_line do |line|
  puts JSON.generate(driver.run(JSON.parse(line, symbolize_names: true)))
end
driver.op_close
