# frozen_string_literal: true

module FireMQ
  # +messages+ counts the ready messages.
  QueueInfo = Struct.new(:name, :messages, :consumers)

  # The methods of Client for queues, exchanges and bindings. Deleting a missing object succeeds.
  module Topology
    # Creates a queue, or checks that the existing one is equivalent. The broker generates a name
    # if +name+ is empty.
    def declare_queue(name = '', exclusive: false, durable: !exclusive, auto_delete: false,
                      passive: false, args: nil)
      arena = Arena.new
      options = arena.options(Native::QueueOptions, args,
                              transient: !durable, exclusive:, auto_delete:, passive:)
      out = Native::Queue.new
      complete(Native.firemq_declare_queue(@handle, arena.text(name), options, out)) do
        QueueInfo.new(Native.take_text(out[:name]), out[:messages], out[:consumers])
      end
    end

    # Returns the number of deleted messages.
    def delete_queue(name, if_unused: false, if_empty: false)
      count_messages(:firemq_delete_queue, name, if_unused, if_empty)
    end

    # Returns the number of removed messages.
    def purge_queue(name) = count_messages(:firemq_purge_queue, name)

    def declare_exchange(name, type, durable: true, auto_delete: false, internal: false,
                         passive: false, args: nil)
      arena = Arena.new
      options = arena.options(Native::ExchangeOptions, args,
                              transient: !durable, auto_delete:, internal:, passive:)
      complete(Native.firemq_declare_exchange(@handle, arena.text(name), arena.text(type), options))
    end

    def delete_exchange(name, if_unused: false)
      arena = Arena.new
      complete(Native.firemq_delete_exchange(@handle, arena.text(name), if_unused))
    end

    def bind_queue(queue, exchange, key = '', args: nil)
      change_binding(:firemq_bind_queue, [queue, exchange, key], args)
    end

    def unbind_queue(queue, exchange, key = '', args: nil)
      change_binding(:firemq_unbind_queue, [queue, exchange, key], args)
    end

    def bind_exchange(destination, source, key = '', args: nil)
      change_binding(:firemq_bind_exchange, [destination, source, key], args)
    end

    def unbind_exchange(destination, source, key = '', args: nil)
      change_binding(:firemq_unbind_exchange, [destination, source, key], args)
    end

    private

    def count_messages(function, name, *flags)
      arena = Arena.new
      out = FFI::MemoryPointer.new(:uint64)
      complete(Native.public_send(function, @handle, arena.text(name), *flags, out)) { out.read_uint64 }
    end

    def change_binding(function, names, args)
      arena = Arena.new
      complete(Native.public_send(function, @handle, *names.map { arena.text(_1) }, arena.table(args)))
    end
  end
end
