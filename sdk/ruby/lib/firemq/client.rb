# frozen_string_literal: true

module FireMQ
  # +kind+ is :error, :disconnected, :reconnected, :blocked or :unblocked. The first two have an
  # error.
  Event = Struct.new(:kind, :error)

  # A connection that recovers its topology, subscriptions and unconfirmed publishes when it is
  # lost. Threads can share it. A forked child must create its own.
  class Client
    include Topology

    # +call_timeout+ limits the wait for each response or confirm. sig/firemq.rbs lists the other
    # options, whose defaults are those of firemq_connect_options.
    def initialize(url, call_timeout: nil, **options)
      Arena.millis(:call_timeout, call_timeout, Arena::COUNT) if call_timeout
      @call_timeout = call_timeout
      @pid = Process.pid
      @last_tag = 0
      @settled_through = 0
      arena = Arena.new
      out = FFI::MemoryPointer.new(:pointer)
      call = Native.firemq_connect(arena.text(url), arena.connect_options(**options), out)
      @handle = Call.complete(call, nil) { Native.own(out, :client) }
    end

    # The connection's name in the management API. A reconnection changes it.
    def connection_id = Native.get_text(:firemq_conn_id, @handle)

    # The broker's name and version.
    def server = Native.get_text(:firemq_server, @handle)

    # Publishes a message and waits for its confirm. The options are +persistent+, +mandatory+,
    # +headers+ and the members of Properties. The exchange '' routes to the queue named +key+.
    def publish(exchange, key, body, **options)
      arena = Arena.new
      complete(Native.firemq_publish(@handle, arena.text(exchange), arena.text(key),
                                     arena.bytes(body), arena.publish_options(**options)))
    end

    # With a block, flushes the publisher afterwards and returns the block's value.
    def publisher(window: 1000)
      Arena.integer(:window, window, Arena::COUNT)
      out = FFI::MemoryPointer.new(:pointer)
      Native.check(Native.firemq_publisher_new(@handle, window, out))
      publisher = Publisher.new(self, Native.own(out, :publisher))
      block_given? ? yield(publisher).tap { publisher.flush unless inherited? } : publisher
    end

    # Returns a Subscription. With a block, yields each delivery instead, and unsubscribes when the
    # block breaks or raises. The options are +prefetch+, +no_ack+, +exclusive+, +tag+ and +args+.
    def subscribe(queue, **options, &)
      consume(open_subscription(:firemq_subscribe, queue, **options), &)
    end

    # Starts after the offset committed under +consumer_name+, or else at +offset+: :first, :last,
    # :next, an Integer, a Time or <tt>{age: seconds}</tt>.
    def subscribe_stream(stream, offset: :next, consumer_name: '', **options, &block)
      arena = Arena.new
      start = arena.stream_options(offset, consumer_name)
      consume(open_subscription(:firemq_subscribe_stream, stream, start, **options), &block)
    end

    # Durably stores the offset of the last message that the named consumer has processed.
    def commit_offset(stream, consumer_name, offset)
      arena = Arena.new
      complete(Native.firemq_commit_offset(@handle, arena.text(stream), arena.text(consumer_name),
                                           Arena.integer(:offset, offset, Arena::UINT64)))
    end

    # Fetches one message, or returns nil if the queue is empty.
    def get(queue, no_ack: false)
      arena = Arena.new
      out = FFI::MemoryPointer.new(:pointer)
      call = Native.firemq_get(@handle, arena.text(queue), no_ack, out)
      complete(call, :nack.to_proc) do
        delivery(out.read_pointer, no_ack) unless out.read_pointer.null?
      end
    end

    # Acknowledges by tag. Tag 0 with +multiple+ means all deliveries. An unknown or settled tag
    # causes an :error event.
    def ack(tag, multiple: false)
      Native.check(Native.firemq_ack(@handle, Arena.integer(:tag, tag, Arena::UINT64), multiple))
      settle_through(tag) if multiple
    end

    def nack(tag, multiple: false, requeue: true)
      Arena.integer(:tag, tag, Arena::UINT64)
      Native.check(Native.firemq_nack(@handle, tag, multiple, requeue))
      settle_through(tag) if multiple
    end

    # Replaces the password or access token with another of the same user, also for reconnections.
    def update_secret(secret)
      arena = Arena.new
      complete(Native.firemq_update_secret(@handle, arena.text(secret)))
    end

    # Returns the next Event, or nil after +timeout+. The client keeps the newest 256 unread events.
    # Raises ClosedError when the client is closed and no event is left.
    def next_event(timeout: nil)
      out = Native::Event.new
      Call.complete(Native.firemq_next_event(@handle, out), timeout) do
        Event.new(Native::EVENTS[out[:kind]], Native.take_error(out[:error]))
      end
    rescue TimeoutError
      nil
    end

    # Waits until the client is closed, and returns the reason.
    def wait_closed
      Call.complete(Native.firemq_closed(@handle), nil)
    rescue ClosedError => e
      e
    end

    # Sends buffered acks and closes the connection. Pending calls raise ClosedError.
    # In a forked child it does nothing, because the connection belongs to the parent.
    def close
      Call.complete(Native.firemq_close(@handle), nil) unless inherited?
    end

    # :stopdoc:

    def inherited? = @pid != Process.pid

    def complete(call, salvage = nil, &) = Call.complete(call, @call_timeout, salvage, &)

    def delivery(message, no_ack)
      Delivery.new(self, message, no_ack).tap { @last_tag = _1.tag if _1.tag > @last_tag }
    end

    # Whether an ack or nack with +multiple+ has covered the tag.
    def settled?(tag) = tag <= @settled_through

    private

    def settle_through(tag)
      @settled_through = tag.zero? ? @last_tag : [@settled_through, tag].max if tag <= @last_tag
      nil
    end

    def open_subscription(function, queue, *start, no_ack: false, **options)
      arena = Arena.new
      out = FFI::MemoryPointer.new(:pointer)
      call = Native.public_send(function, @handle, arena.text(queue), *start,
                                arena.subscribe_options(no_ack:, **options), out)
      complete(call, :unsubscribe.to_proc) do
        Subscription.new(self, Native.own(out, :subscription), no_ack)
      end
    end

    def consume(subscription, &block)
      return subscription unless block

      begin
        subscription.each(&block)
      ensure
        subscription.unsubscribe
      end
    end
  end
end
