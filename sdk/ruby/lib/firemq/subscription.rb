# frozen_string_literal: true

module FireMQ
  # A consumer that resumes after a reconnection. Several threads can receive from it.
  class Subscription
    include Enumerable

    def initialize(client, handle, no_ack)
      @client = client
      @handle = handle
      @no_ack = no_ack
      # Deliveries that #receive had taken when it was interrupted.
      @salvaged = []
      @salvage = @salvaged.method(:push)
    end

    # The queue's name. A reconnection changes a generated name.
    def queue = Native.get_text(:firemq_subscription_queue, @handle)

    # Returns the next delivery, or nil after +timeout+. Raises UnsubscribedError, CancelledError or
    # ClosedError when the subscription has ended.
    def receive(timeout: nil)
      deadline = Call.now_ms + (timeout * 1000) if timeout
      delivery = @salvaged.shift
      delivery = poll(deadline && ((deadline - Call.now_ms) / 1000)) until delivery
      delivery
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
    # A trap handler can call it. In a forked child it does nothing.
    def unsubscribe
      return if @client.inherited?

      @client.complete(Native.firemq_unsubscribe(@handle))
      @salvaged.slice!(0..).each(&:nack) unless @no_ack
      nil
    rescue ClosedError
      nil # the broker requeues the messages of a closed connection
    end

    private

    # A wait takes no message, so an interrupted wait uses up no delivery limit.
    def poll(timeout)
      out = FFI::MemoryPointer.new(:pointer)
      Call.complete(Native.firemq_poll(@handle, out), timeout, @salvage) do
        message = out.read_pointer
        @client.delivery(message, @no_ack) unless message.null?
      end
    end

    def receive_until_unsubscribed
      receive
    rescue UnsubscribedError
      nil
    end
  end
end
