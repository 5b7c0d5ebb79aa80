# frozen_string_literal: true

module FireMQ
  VERSION = '0.5.0'
end
