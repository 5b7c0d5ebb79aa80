# frozen_string_literal: true

module FireMQ
  VERSION = '0.1.0'
end
