# frozen_string_literal: true

module FireMQ
  # Keeps a window of unconfirmed messages in flight, in order.
  class Publisher
    def initialize(client, handle)
      @client = client
      @handle = handle
    end

    # Takes the options of Client#publish, but waits only for room in the window. #flush reports
    # errors. With <tt>confirm: true</tt>, returns a Confirm for this message.
    def publish(exchange, key, body, confirm: false, **options)
      arena = Arena.new
      out = FFI::MemoryPointer.new(:pointer) if confirm
      call = Native.firemq_publisher_publish(@handle, arena.text(exchange), arena.text(key),
                                             arena.bytes(body), arena.publish_options(**options), out)
      @client.complete(call) { Confirm.new(Native.own(out, :call)) if confirm }
    end

    # Waits for all confirms, and raises the first error since the previous flush.
    def flush = @client.complete(Native.firemq_publisher_flush(@handle))

    # The number of unconfirmed messages.
    def in_flight
      out = FFI::MemoryPointer.new(:size_t)
      Native.check(Native.firemq_publisher_in_flight(@handle, out))
      out.read(:size_t)
    end
  end

  # The broker's response to one pipelined message.
  class Confirm
    def initialize(call)
      @call = call
      # A native call allows one thread at a time.
      @mutex = Mutex.new
    end

    # Raises the message's error, if any. After a TimeoutError, it can be called again.
    def wait(timeout: nil)
      @mutex.synchronize { resolve(timeout) if @call }
      raise @error if @error
    end

    private

    def resolve(timeout)
      raise Call.timed_out(timeout) unless Call.await(@call, timeout)

      # An interrupt between these steps would free the call twice or lose its error.
      Thread.handle_interrupt(Call::DEFER) do
        @call.autorelease = false
        @error = Native.take_error(Native.firemq_wait(@call, 0))
        @call = nil
      end
    end
  end
end
