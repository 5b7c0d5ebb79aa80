# frozen_string_literal: true

# Work queues: shares tasks between workers, one unacknowledged task each.

require 'firemq'

FireMQ.connect(ENV.fetch('FIREMQ_URL', 'fire://localhost')) do |client|
  client.declare_queue('task_queue.ruby') # durable by default
  (1..3).each { |n| client.publish('', 'task_queue.ruby', "task #{n}") }

  done = 0
  client.subscribe('task_queue.ruby', prefetch: 1) do |task|
    puts " [x] Done #{task.text}"
    task.ack # the broker redelivers if the worker dies before this
    done += 1
    break if done == 3
  end
end
