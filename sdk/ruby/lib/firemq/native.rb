# frozen_string_literal: true

require 'ffi'

module FireMQ
  # The declarations of firemq.h.
  module Native
    extend FFI::Library

    # Indexed by the header's constants.
    ERRORS = [nil, InvalidError, ServerError, UnroutableError, NackedError, CancelledError,
              UnsubscribedError, ClosedError, ConnectionError, TimeoutError].freeze
    EVENTS = [nil, :error, :disconnected, :reconnected, :blocked, :unblocked].freeze
    OFFSETS = %i[next first last at time age].freeze
    VALUES = %i[nil bool int float string bytes array table].freeze

    # In the order of firemq_properties, where type is named kind.
    TEXT_PROPERTIES = %i[content_type content_encoding correlation_id reply_to message_id type
                         user_id app_id].freeze

    # The name of each slice's length member.
    LEN = Hash.new { |names, name| names[name] = :"#{name}_len" }

    # Layouts are flat, because FFI allocates two objects for each access to a nested struct.
    # A :slice is a firemq_str or a firemq_table: a pointer and its length.
    def self.struct(**members)
      flat = members.flat_map do |name, type|
        type == :slice ? [name, :pointer, LEN[name], :size_t] : [name, type]
      end
      Class.new(FFI::Struct) { layout(*flat) }
    end

    def self.slices(*names) = names.to_h { [_1, :slice] }

    properties = slices(*TEXT_PROPERTIES).merge(
      expiration: :uint64, timestamp: :uint64, priority: :uint8,
      has_expiration: :bool, has_timestamp: :bool, has_priority: :bool
    )

    Slice = struct(data: :slice)
    Field = struct(key: :slice, kind: :int32, integer: :int64, real: :double, text: :slice, items: :slice)
    FIELD_SIZE = Field.size
    Failure = struct(kind: :int32, code: :uint16, fatal: :bool, message: :string)
    Event = struct(kind: :int32, error: :pointer)
    Queue = struct(name: Slice, messages: :uint64, consumers: :uint64)
    MessageView = struct(**slices(:body, :exchange, :routing_key),
                         tag: :uint64, remaining: :uint64, offset: :uint64, has_offset: :bool,
                         redelivered: :bool, headers: :slice, **properties)
    ConnectOptions = struct(**slices(:name, :user, :password, :vhost, :ca_file, :cert_file, :key_file),
                            heartbeat: :int32, timeout: :uint32, reconnect_max_attempts: :uint32,
                            reconnect_wait: :uint32, reconnect_min_delay: :uint32,
                            reconnect_max_delay: :uint32, no_reconnect: :bool)
    QueueOptions = struct(args: :slice, transient: :bool, exclusive: :bool, auto_delete: :bool,
                          passive: :bool)
    ExchangeOptions = struct(args: :slice, transient: :bool, auto_delete: :bool, internal: :bool,
                             passive: :bool)
    PublishOptions = struct(**properties, headers: :slice, transient: :bool, mandatory: :bool)
    SubscribeOptions = struct(args: :slice, tag: :slice, prefetch: :uint32, no_ack: :bool, exclusive: :bool)
    StreamOptions = struct(consumer_name: :slice, value: :uint64, offset: :int32)

    bundled = File.expand_path("../../native/lib/#{FFI.map_library_name('firemq')}", __dir__)
    begin
      ffi_lib ENV.fetch('FIREMQ_LIBRARY') { [bundled, 'firemq'] }
    rescue LoadError => e
      raise LoadError, 'cannot load libfiremq; build it with sdk/c/install.sh and set ' \
                       "FIREMQ_LIBRARY to its path: #{e.message}"
    end

    ptr = :pointer
    str = Slice.by_value
    {
      connect: [str, ptr, ptr], close: [ptr], closed: [ptr], next_event: [ptr, ptr],
      update_secret: [ptr, str], conn_id: [ptr, ptr], server: [ptr, ptr],
      declare_queue: [ptr, str, ptr, ptr], delete_queue: [ptr, str, :bool, :bool, ptr],
      purge_queue: [ptr, str, ptr], declare_exchange: [ptr, str, str, ptr],
      delete_exchange: [ptr, str, :bool],
      bind_queue: [ptr, str, str, str, ptr], unbind_queue: [ptr, str, str, str, ptr],
      bind_exchange: [ptr, str, str, str, ptr], unbind_exchange: [ptr, str, str, str, ptr],
      publish: [ptr, str, str, str, ptr], publisher_publish: [ptr, str, str, str, ptr, ptr],
      publisher_new: [ptr, :uint32, ptr], publisher_flush: [ptr], publisher_in_flight: [ptr, ptr],
      subscribe: [ptr, str, ptr, ptr], subscribe_stream: [ptr, str, ptr, ptr, ptr],
      poll: [ptr, ptr], unsubscribe: [ptr], subscription_queue: [ptr, ptr],
      get: [ptr, str, :bool, ptr], commit_offset: [ptr, str, str, :uint64],
      message_read: [ptr, ptr], ack: [ptr, :uint64, :bool], nack: [ptr, :uint64, :bool, :bool],
      wait: [ptr, :int64]
    }.each { |name, arguments| attach_function "firemq_#{name}", arguments, ptr }
    %w[call client error message publisher subscription].each do |type|
      attach_function "firemq_#{type}_free", [ptr], :void
    end
    attach_function :firemq_str_free, [str], :void
    attach_function :firemq_ready, [ptr, :int64], :bool
    attach_function :ready_without_lock, :firemq_ready, [ptr, :int64], :bool, blocking: true

    class << self
      # Only the garbage collector frees a handle, so no thread can use a freed one.
      def own(out, type) = FFI::AutoPointer.new(out.read_pointer, method("firemq_#{type}_free"))

      def check(pointer)
        raise take_error(pointer) unless pointer.null?
      end

      def take_error(pointer)
        return if pointer.null?

        failure = Failure.new(pointer)
        message = failure[:message].force_encoding(Encoding::UTF_8)
        type = ERRORS.fetch(failure[:kind], Error)
        type.new(message, code: failure[:code], fatal: failure[:fatal])
      ensure
        firemq_error_free(pointer)
      end

      def bytes(struct, member) = struct[member].get_bytes(0, struct[LEN[member]])

      def text(struct, member) = bytes(struct, member).force_encoding(Encoding::UTF_8)

      def take_text(slice) = text(slice, :data).tap { firemq_str_free(slice) }

      # Calls a function that returns an owned string.
      def get_text(function, handle)
        out = Slice.new
        check(public_send(function, handle, out))
        take_text(out)
      end
    end
  end
  private_constant :Native
end
