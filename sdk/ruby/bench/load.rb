# frozen_string_literal: true

# The load that both clients run: persistent messages with confirms, and one ack per message.
module Load
  WINDOW = 1000
  BODY = ('x' * 256).freeze
  OPTIONS = { persistent: true, content_type: 'text/plain', headers: { 'attempt' => 1 } }.freeze

  # Repeats rounds until the process is killed, and prints the messages per second of each phase.
  def self.run(client)
    count = Integer(ARGV.fetch(0))
    $stdout.sync = true
    loop do
      queue = client.declare
      puts [rate(count) { (count / WINDOW).times { client.publish_batch(queue) } },
            rate(count) { client.consume(queue, count) },
            rate(count / 50) { (count / 50).times { client.publish_one(queue) } }].join(' ')
      client.delete(queue)
    end
  end

  def self.rate(count)
    start = Process.clock_gettime(Process::CLOCK_MONOTONIC)
    yield
    count / (Process.clock_gettime(Process::CLOCK_MONOTONIC) - start)
  end
end
