# frozen_string_literal: true

module FireMQ
  # The methods of Arena that convert keyword arguments to the options structs of firemq.h.
  module Options
    def connect_options(name: 'firemq-ruby', reconnect: true, **settings)
      options = Native::ConnectOptions.new
      text(name, options, :name)
      options[:no_reconnect] = !reconnect
      settings.compact.each { |key, value| connect_setting(options, key, value) }
      options
    end

    # Builds a struct of flags and an arguments table.
    def options(type, args, **flags)
      options = type.new
      table(args, options, :args)
      flags.each { |name, flag| options[name] = flag ? true : false }
      options
    end

    def publish_options(persistent: true, mandatory: false, headers: nil, **properties)
      options = Native::PublishOptions.new
      options[:transient] = true unless persistent
      options[:mandatory] = true if mandatory
      table(headers, options, :headers)
      properties.each { |name, value| property(options, name, value) unless value.nil? }
      options
    end

    def subscribe_options(no_ack:, prefetch: 100, exclusive: false, tag: nil, args: nil)
      options = options(Native::SubscribeOptions, args, no_ack:, exclusive:)
      options[:prefetch] = Arena.integer(:prefetch, prefetch, Arena::COUNT)
      text(tag, options, :tag) if tag
      options
    end

    def stream_options(offset, consumer_name)
      kind, value = stream_start(offset)
      options = Native::StreamOptions.new
      text(consumer_name, options, :consumer_name)
      options[:offset] = Native::OFFSETS.index(kind)
      options[:value] = value
      options
    end

    private

    def connect_setting(options, key, value)
      case key
      when :user, :password, :vhost then text(value, options, key)
      when :ca_file, :cert_file, :key_file then text(File.path(value), options, key)
      when :heartbeat then options[key] = Arena.integer(key, value, 0..65_535).nonzero? || -1
      when :reconnect_max_attempts then options[key] = Arena.integer(key, value, Arena::COUNT)
      when :timeout, :reconnect_wait, :reconnect_min_delay, :reconnect_max_delay
        options[key] = Arena.millis(key, value, Arena::COUNT)
      else raise InvalidError, "unknown connection option #{key}"
      end
    end

    def property(options, name, value)
      return text(value, options, name) if Native::TEXT_PROPERTIES.include?(name)

      options[name] =
        case name
        when :expiration then Arena.millis(name, value, Arena::UINT64)
        when :timestamp then Arena.integer(name, value.is_a?(Time) ? value.to_i : value, Arena::UINT64)
        when :priority then Arena.integer(name, value, 0..255)
        else raise InvalidError, "unknown message property #{name}"
        end
      options[:"has_#{name}"] = true
    end

    def stream_start(offset)
      case offset
      in :first | :last | :next then [offset, 0]
      in Integer then [:at, Arena.integer(:offset, offset, Arena::UINT64)]
      in Time then [:time, Arena.millis(:offset, offset.to_r, Arena::UINT64)]
      in { age:, **nil } then [:age, Arena.millis(:age, age, Arena::UINT64)]
      else
        raise InvalidError, 'offset must be :first, :last, :next, an Integer, a Time or {age: seconds}'
      end
    end
  end
  private_constant :Options
end
