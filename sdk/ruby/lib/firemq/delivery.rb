# frozen_string_literal: true

module FireMQ
  # An absent property is nil. +expiration+ is in seconds, and +timestamp+ is a Time.
  Properties = Struct.new(*Native::TEXT_PROPERTIES, :expiration, :timestamp, :priority)

  # A received message. It is a copy, so it holds no native memory.
  class Delivery
    # A binary string.
    attr_reader :body
    attr_reader :exchange, :routing_key, :properties, :headers, :tag
    # The position in a stream, or nil.
    attr_reader :offset
    # The number of messages left in the queue. Only Client#get sets it.
    attr_reader :remaining

    # Frees the native message.
    def initialize(client, message, no_ack)
      @client = client
      @settled = no_ack
      view = Native::MessageView.new
      Native.check(Native.firemq_message_read(message, view))
      read(view)
    ensure
      Native.firemq_message_free(message)
    end

    def text = body.dup.force_encoding(Encoding::UTF_8)

    def redelivered? = @redelivered

    # Acknowledges the message, and with +multiple+ all earlier deliveries on the connection.
    # Settling does nothing on a settled message or one from a lost connection.
    def ack(multiple: false) = settle { @client.ack(tag, multiple:) }

    def nack(requeue: true) = settle { @client.nack(tag, requeue:) }

    # The broker dead-letters or drops the message.
    def reject = nack(requeue: false)

    private

    def settle
      yield unless @settled || @client.settled?(tag)
      @settled = true
      nil
    end

    def read(view)
      @body = Native.bytes(view, :body)
      @exchange = Native.text(view, :exchange)
      @routing_key = Native.text(view, :routing_key)
      @tag = view[:tag]
      @offset = (view[:offset] if view[:has_offset])
      @remaining = view[:remaining]
      @redelivered = view[:redelivered]
      @headers = read_table(view, :headers)
      @properties = read_properties(view)
    end

    def read_properties(view)
      texts = Native::TEXT_PROPERTIES.map { Native.text(view, _1) if view[Native::LEN[_1]].positive? }
      Properties.new(*texts,
                     (view[:expiration] / 1000.0 if view[:has_expiration]),
                     (Time.at(view[:timestamp]) if view[:has_timestamp]),
                     (view[:priority] if view[:has_priority]))
    end

    def read_fields(struct, member)
      Array.new(struct[Native::LEN[member]]) { Native::Field.new(struct[member] + (_1 * Native::FIELD_SIZE)) }
    end

    def read_table(struct, member)
      read_fields(struct, member).to_h { [Native.text(_1, :key), read_value(_1)] }
    end

    def read_value(field)
      case Native::VALUES[field[:kind]]
      when :bool then field[:integer] == 1
      when :int then field[:integer]
      when :float then field[:real]
      when :string then Native.text(field, :text)
      when :bytes then Native.bytes(field, :text)
      when :array then read_fields(field, :items).map { read_value(_1) }
      when :table then read_table(field, :items)
      end
    end
  end
end
