# frozen_string_literal: true

module FireMQ
  # The base class of all errors.
  class Error < StandardError
    # The AMQP reply code, or 0.
    attr_reader :code

    def initialize(message = nil, code: 0, fatal: false)
      super(message)
      @code = code
      @fatal = fatal
    end

    # Whether the broker closed the connection with this error.
    def fatal? = @fatal
  end

  # An argument is invalid, or the object was created before a fork. Nothing was sent.
  class InvalidError < Error; end

  # The broker rejected a request or the login.
  class ServerError < Error; end

  # No queue received a mandatory message.
  class UnroutableError < Error; end

  # The broker rejected a published message.
  class NackedError < Error; end

  # The broker cancelled the subscription.
  class CancelledError < Error; end

  # Subscription#unsubscribe ended the subscription.
  class UnsubscribedError < Error; end

  # The client is closed, or did not reconnect within reconnect_wait.
  class ClosedError < Error; end

  # The first connection failed.
  class ConnectionError < Error; end

  # A call timed out. It may still have taken effect on the broker.
  class TimeoutError < Error; end
end
