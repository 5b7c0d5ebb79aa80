# frozen_string_literal: true

module FireMQ
  VERSION = '0.4.0'
end
