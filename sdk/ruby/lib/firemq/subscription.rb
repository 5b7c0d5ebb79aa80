# frozen_string_literal: true

module FireMQ
  # A consumer that resumes after a reconnection. Several threads can receive from it.
  class Subscription
    include Enumerable

    def initialize(client, handle, no_ack)
      @client = client
      @handle = handle
      @no_ack = no_ack
      # Deliveries that arrived while #receive was being interrupted.
      @salvaged = []
      @salvage = @salvaged.method(:push)
    end

    # The queue's name. A reconnection changes a generated name.
    def queue = Native.get_text(:firemq_subscription_queue, @handle)

    # Returns the next delivery, or nil after +timeout+. Raises UnsubscribedError, CancelledError or
    # ClosedError when the subscription has ended.
    def receive(timeout: nil)
      salvaged = @salvaged.shift
      return salvaged if salvaged

      out = FFI::MemoryPointer.new(:pointer)
      Call.complete(Native.firemq_next(@handle, out), timeout, @salvage) do
        @client.delivery(out.read_pointer, @no_ack)
      end
    rescue TimeoutError
      nil
    end

    # Yields deliveries until #unsubscribe. The block must settle them.
    def each
      return enum_for(:each) unless block_given?

      while (delivery = receive_until_unsubscribed)
        yield delivery
      end
      self
    end

    # Requeues buffered messages. With +no_ack+ they can still be received.
    def unsubscribe
      @client.complete(Native.firemq_unsubscribe(@handle))
      @salvaged.slice!(0..).each(&:nack) unless @no_ack
      nil
    rescue ClosedError
      nil # the broker requeues the messages of a closed connection
    end

    private

    def receive_until_unsubscribed
      receive
    rescue UnsubscribedError
      nil
    end
  end
end
