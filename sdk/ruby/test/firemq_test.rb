# frozen_string_literal: true

require 'firemq'
require 'minitest/autorun'
require 'timeout'

# Tests what the conformance suite cannot see. TestInteropRubyAPI in test/conformance runs it.
class FireMQTest < Minitest::Test
  URL = ENV.fetch('FIREMQ_URL')
  LIMIT = 60

  def run = Timeout.timeout(LIMIT) { super }

  def setup
    @client = FireMQ.connect(URL)
    @queue = @client.declare_queue.name
  end

  def teardown = @client.close

  def test_blocks_release_their_resources
    client = FireMQ.connect(URL) do |c|
      c.publisher { |publisher| %w[a b].each { publisher.publish('', @queue, _1) } }
      assert_raises(KeyError) { c.subscribe(@queue) { raise KeyError } }
      assert_equal [@queue, 1, 0], c.declare_queue(@queue, passive: true).to_a
      c
    end
    assert_kind_of FireMQ::ClosedError, client.wait_closed
    assert_predicate @client.get(@queue), :redelivered?
  end

  def test_other_threads_run_during_a_wait
    subscription = @client.subscribe(@queue)
    reader = waiting_thread { subscription.map(&:text) }
    subscription.unsubscribe
    assert_empty reader.value
  end

  def test_an_interrupt_loses_no_delivery
    subscription = @client.subscribe(@queue)
    reader = waiting_thread { assert_raises(IOError) { subscription.receive } }
    reader.raise(IOError)
    @client.publish('', @queue, 'kept')
    reader.join
    assert_equal 'kept', subscription.receive.text
    assert_nil subscription.receive(timeout: 0.01)
  end

  def test_an_interrupted_wait_uses_up_no_delivery_limit
    @client.declare_queue(name, args: { 'x-queue-type' => 'quorum', 'x-delivery-limit' => 0 })
    subscription = @client.subscribe(name)
    reader = waiting_thread { assert_raises(Interrupt) { subscription.receive } }
    reader.raise(Interrupt)
    @client.publish('', name, 'kept')
    reader.join
    2.times { subscription.unsubscribe }
    assert_equal 'kept', @client.get(name)&.text
  end

  def test_an_interrupt_after_taking_a_delivery_keeps_it
    @client.publish('', @queue, 'kept')
    subscription = @client.subscribe(@queue)
    interrupt = TracePoint.new(:call) { Thread.current.raise(Interrupt) }
    assert_raises(Interrupt) { interrupt.enable(target: @client.method(:delivery)) { subscription.receive } }
    assert_equal 'kept', subscription.receive(timeout: 0)&.text
  end

  def test_a_signal_interrupts_the_main_thread
    subscription = @client.subscribe(@queue)
    previous = trap('INT', 'DEFAULT')
    assert_raises(Interrupt) do
      Thread.new do
        Thread.pass until Thread.main.stop?
        Process.kill('INT', Process.pid)
      end
      subscription.receive
    end
  ensure
    trap('INT', previous)
  end

  def test_a_forked_child_must_connect_again
    child = fork do
      Timeout.timeout(LIMIT) do
        assert_match 'fork', assert_raises(FireMQ::InvalidError) { @client.get(@queue) }.message
        FireMQ.connect(URL) { _1.publish('', @queue, 'from the child') }
      end
      exit # runs the finalizers of the inherited handles
    end
    assert_predicate Process.wait2(child).last, :success?
    assert_equal 'from the child', @client.get(@queue).text
  end

  def test_a_forked_child_can_leave_inherited_blocks
    script = <<~RUBY
      FireMQ.connect(ARGV[0]) do |client|
        client.publish('', ARGV[1], '')
        client.subscribe(ARGV[1]) do |job|
          child = client.publisher { fork }
          exit 0 unless child
          abort 'the child failed' unless Process.wait2(child).last.success?
          job.ack
          break
        end
      end
    RUBY
    assert system(RbConfig.ruby, "-I#{__dir__}/../lib", '-rfiremq', '-e', script, URL, @queue)
    assert_nil @client.get(@queue)
  end

  def test_the_garbage_collector_closes_clients
    Thread.new { 10.times { FireMQ.connect(URL).subscribe(@queue) } }.join
    GC.start until (consumers = @client.declare_queue(@queue, passive: true).consumers) < 10
    assert_operator consumers, :<, 10
  end

  def test_arguments_survive_garbage_collection
    headers = { 'list' => ["\xff".b, { 'é' => 1.5 }] }
    begin
      GC.stress = true
      @client.publish('', @queue, 'body', headers:, reply_to: 'é'.encode('ISO-8859-1'))
    ensure
      GC.stress = false
    end
    delivery = @client.get(@queue)
    assert_equal ['body', headers, 'é'], [delivery.text, delivery.headers, delivery.properties.reply_to]
  end

  def test_settling_twice_does_nothing
    3.times { @client.publish('', @queue, '') }
    first, second, third = Array.new(3) { @client.get(@queue) }
    second.ack(multiple: true)
    [first, second].each(&:nack)
    2.times { third.reject }
    assert_equal 0, @client.purge_queue(@queue)
    assert_nil @client.next_event(timeout: 0.01)
  end

  def test_confirms_report_their_message
    publisher = @client.publisher(window: 2)
    good, bad = ['', 'missing'].map { publisher.publish(_1, @queue, '', confirm: true) }
    good.wait
    2.times { assert_equal 404, assert_raises(FireMQ::NackedError) { bad.wait }.code }
    assert_raises(FireMQ::NackedError) { publisher.flush }
    assert_equal 0, publisher.in_flight
  end

  def test_invalid_arguments
    cycle = [].tap { _1 << _1 }
    [{ priority: 256 }, { expiration: -1 }, { typo: 1 }, { reply_to: "\xff" }, { headers: [] },
     { headers: { a: 2**63 } }, { headers: { a: Object.new } }, { headers: { cycle: } }].each do |options|
      assert_raises(FireMQ::InvalidError) { @client.publish('', @queue, '', **options) }
    end
    [{ typo: 1 }, { timeout: 0 }, { call_timeout: '1' }, { heartbeat: -1 }].each do |options|
      assert_raises(FireMQ::InvalidError) { FireMQ.connect(URL, **options) }
    end
    assert_raises(FireMQ::InvalidError) { @client.publish('', @queue, nil) }
    assert_raises(FireMQ::InvalidError) { @client.subscribe(@queue, prefetch: 0) }
    assert_raises(FireMQ::InvalidError) { @client.subscribe_stream(@queue, offset: :middle) }
  end

  def test_call_timeout
    FireMQ.connect(ENV.fetch('FIREMQ_BLOCKED_URL'), call_timeout: 0.05) do |client|
      assert_raises(FireMQ::TimeoutError) { loop { client.publish('', 'q', '') } }
      assert_equal :blocked, client.next_event.kind
    end
  end

  def test_secrets
    error = assert_raises(FireMQ::ServerError) { FireMQ.connect(URL, password: 'hunter2') }
    assert_equal 403, error.code
    refute_match 'hunter2', error.full_message
    @client.update_secret('guest')
    refute_match 'guest', @client.inspect
  end

  def test_mutual_tls
    url, cert, key = ENV.values_at('FIREMQ_TLS_URL', 'FIREMQ_CERT', 'FIREMQ_KEY')
    assert_match(/firemq/i, FireMQ.connect(url, ca_file: cert, cert_file: cert, key_file: key, &:server))
    assert_raises(FireMQ::ConnectionError) { FireMQ.connect(url, ca_file: cert) }
    assert_raises(FireMQ::InvalidError) do
      FireMQ.connect(url, ca_file: cert, cert_file: cert, key_file: cert)
    end
  end

  private

  # Ruby reports a thread as stopped only if it has released the interpreter lock.
  def waiting_thread(&)
    Thread.new(&).tap { |thread| Thread.pass until thread.stop? }
  end
end
