# frozen_string_literal: true

module FireMQ
  VERSION = '0.3.0'
end
