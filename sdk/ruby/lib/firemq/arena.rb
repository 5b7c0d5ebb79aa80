# frozen_string_literal: true

module FireMQ
  # Converts Ruby values to C arguments, and keeps the memory that they point to alive. An arena
  # must stay in a local variable until the native function has returned.
  class Arena
    include Options

    MAX_DEPTH = 64
    COUNT = (1...(2**32))
    UINT64 = (0...(2**64))
    INT64 = (-(2**63)...(2**63))

    # FFI would silently wrap or truncate a value that is out of range.
    def self.integer(name, value, range)
      return value if value.is_a?(Integer) && range.cover?(value)

      raise InvalidError, "#{name} must be an integer from #{range.min} to #{range.max}"
    end

    def self.millis(name, seconds, range)
      millis = (seconds * 1000).round if seconds.is_a?(Numeric) && seconds.finite?
      return millis if range.cover?(millis)

      raise InvalidError, "#{name} must be from #{range.min / 1e3} to #{range.max / 1e3} seconds"
    end

    def initialize
      @memory = []
    end

    # These three methods store a value in a slice member of +struct+, and return +struct+.
    def bytes(value, struct = Native::Slice.new, member = :data)
      raise InvalidError, "expected a String, got #{value.class}" unless value.is_a?(String)
      return struct if value.empty?

      allocate(struct, member, value.bytesize, 1).put_bytes(0, value)
      struct
    end

    # The library checks that an unconverted string is valid UTF-8.
    def text(value, struct = Native::Slice.new, member = :data)
      value = value.name if value.is_a?(Symbol)
      convert = value.is_a?(String) && value.encoding != Encoding::UTF_8 && value.encoding != Encoding::BINARY
      bytes(convert ? value.encode(Encoding::UTF_8) : value, struct, member)
    rescue EncodingError
      raise InvalidError, "cannot convert a #{value.encoding} string to UTF-8"
    end

    def table(hash, struct = Native::Slice.new, member = :data)
      raise InvalidError, "expected a Hash, got #{hash.class}" unless hash.nil? || hash.is_a?(Hash)

      items(hash, struct, member, 1) if hash
      struct
    end

    private

    def allocate(struct, member, count, size)
      memory = FFI::MemoryPointer.new(count * size)
      @memory << memory
      struct[Native::LEN[member]] = count
      struct[member] = memory
    end

    def items(pairs, struct, member, depth)
      return if pairs.empty?
      raise InvalidError, "values are nested deeper than #{MAX_DEPTH}" if depth > MAX_DEPTH

      fields = allocate(struct, member, pairs.size, Native::FIELD_SIZE)
      offset = 0
      pairs.each do |key, value|
        field = text(key, Native::Field.new(fields + offset), :key)
        field[:kind] = Native::VALUES.index(store(field, value, depth))
        offset += Native::FIELD_SIZE
      end
    end

    # Returns the kind of the stored value.
    def store(field, value, depth)
      case value
      when nil then :nil
      when true, false
        field[:integer] = value ? 1 : 0
        :bool
      when Integer
        field[:integer] = Arena.integer('a table value', value, INT64)
        :int
      when Float
        field[:real] = value
        :float
      when String, Symbol
        text(value, field, :text)
        value.encoding == Encoding::BINARY ? :bytes : :string
      when Array
        items(value.map { ['', _1] }, field, :items, depth + 1)
        :array
      when Hash
        items(value, field, :items, depth + 1)
        :table
      else raise InvalidError, "a table cannot hold a #{value.class}; use a String or a number"
      end
    end
  end
  private_constant :Arena
end
