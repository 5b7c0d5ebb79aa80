# frozen_string_literal: true

module FireMQ
  # Waits for native calls with the interpreter lock released.
  module Call
    # Ruby cannot interrupt a native wait. It handles Thread#raise and signals between slices.
    SLICE_MS = 100
    DEFER = { Object => :never }.freeze

    class << self
      # Completes and frees a call, and returns the block's value. The block takes ownership of the
      # call's results. If an interrupt races with success, +salvage+ receives that value.
      def complete(call, timeout, salvage = nil, &results)
        finished = returned = value = nil
        await(call, timeout)
        defer_interrupts(salvage) do
          finished = true
          value = finish(call, timeout, &results)
        end
        returned = true
        value
      ensure
        value = abandon(call, &results) unless finished
        salvage&.call(value) if value && !returned
      end

      # Returns whether the call became ready within the timeout.
      def await(call, timeout)
        return true if Native.firemq_ready(call, 0)

        deadline = now_ms + (timeout ? timeout * 1000 : Float::INFINITY)
        while (left = deadline - now_ms).positive?
          return true if Native.ready_without_lock(call, [left, SLICE_MS].min.ceil)
        end
        false
      end

      def timed_out(timeout) = TimeoutError.new("timed out after #{timeout} s")

      def now_ms = Process.clock_gettime(Process::CLOCK_MONOTONIC, :float_millisecond)

      private

      # Deferring allocates, so calls with nothing to salvage, such as publishes, skip it.
      def defer_interrupts(needed, &) = needed ? Thread.handle_interrupt(DEFER, &) : yield

      def finish(call, timeout)
        error = Native.take_error(Native.firemq_wait(call, 0))
        raise timed_out(timeout) if error.is_a?(TimeoutError)
        raise error if error

        yield if block_given?
      end

      def abandon(call)
        yield if !Native.take_error(Native.firemq_wait(call, 0)) && block_given?
      end
    end
  end
  private_constant :Call
end
