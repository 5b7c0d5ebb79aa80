# frozen_string_literal: true

module FireMQ
  VERSION = '0.2.0'
end
