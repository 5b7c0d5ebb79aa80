# frozen_string_literal: true

require_relative 'firemq/version'
require_relative 'firemq/errors'
require_relative 'firemq/native'
require_relative 'firemq/options'
require_relative 'firemq/arena'
require_relative 'firemq/call'
require_relative 'firemq/delivery'
require_relative 'firemq/subscription'
require_relative 'firemq/publisher'
require_relative 'firemq/topology'
require_relative 'firemq/client'

# The client for FireMQ, a message broker. All durations are in seconds.
module FireMQ
  # Connects to the first reachable host of a URL such as fire://user:password@a,b:5683/vhost.
  # With a block, closes the client afterwards and returns the block's value.
  def self.connect(url = 'fire://localhost', **options)
    client = Client.new(url, **options)
    return client unless block_given?

    begin
      yield client
    ensure
      client.close
    end
  end
end
