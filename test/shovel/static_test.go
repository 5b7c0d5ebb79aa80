package shovel_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// staticShovels carry a message from the exchange "in" to the queue "out", through each format and
// protocol. PEER is the address of a second broker.
const staticShovels = `[{rabbitmq_shovel, [{shovels, [
  {legacy, [
    {sources, [{broker, "amqp://"}, {declarations, [
      {'exchange.declare', [{exchange, <<"in">>}, {type, <<"headers">>}, durable]},
      {'queue.declare', [exclusive, {arguments, [{<<"x-message-ttl">>, long, 600000}]}]},
      {'queue.bind', [{exchange, <<"in">>}, {queue, <<>>}, {arguments, [{<<"n">>, signedint, 7}]}]}]}]},
    {destinations, [{brokers, ["amqp://guest:guest@PEER"]}]},
    {queue, <<>>},
    {publish_fields, [{exchange, <<>>}, {routing_key, <<"far">>}]}]},
  {amqp10, [
    {source, [{protocol, amqp10}, {uris, ["amqp://guest:guest@PEER"]}, {source_address, <<"/queues/far">>}]},
    {destination, [{protocol, local}, {uris, ["amqp://"]}, {dest_exchange, <<>>}, {dest_routing_key, <<"near">>},
      {declarations, [{'queue.declare', [{queue, <<"near">>}, durable]}]}]},
    {ack_mode, on_confirm}]},
  {current, [
    {source, [{uris, ["amqp://"]}, {queue, <<"near">>}, {prefetch_count, 10},
      {declarations, [{'queue.declare', [{queue, <<"near">>}, durable]}]}]},
    {destination, [{uris, ["amqp://"]}, {declarations, [{'queue.declare', [{queue, <<"out">>}, durable]}]},
      {publish_fields, [{exchange, <<>>}, {routing_key, <<"out">>}]},
      {publish_properties, [{delivery_mode, 2}, {app_id, <<"my_app">>}, {headers, [{<<"via">>, longstr, <<"s">>}]}]},
      {add_forward_headers, true}, {add_timestamp_header, true}]},
    {reconnect_delay, 1}]}]}]}].`

func staticConfig(t *testing.T) string {
	peer := startFireMQ(t)
	peer.declare("far", nil)
	return strings.ReplaceAll(staticShovels, "PEER", brokertest.Address(t, peer.amqp))
}

func checkStaticShovels(n *node) {
	var d amqp.Delivery
	must.Eventually(n.t, "a shovelled message", func() (found bool) {
		c := must.Get(amqp.Dial(n.amqp))(n.t)
		defer c.Close()
		ch := must.Get(c.Channel())(n.t)
		// Both calls fail until the shovels have made their declarations.
		ch.Publish("in", "", false, false, amqp.Publishing{Headers: amqp.Table{"n": int32(7)}, Body: []byte("hello")})
		d, found, _ = ch.Get("out", true)
		return found
	})
	hop := d.Headers["x-shovelled"].([]any)[0].(amqp.Table)
	equal(n.t, "message", fmt.Sprintln(string(d.Body), d.DeliveryMode, d.AppId, d.Headers["via"], d.Headers["n"], hop["shovel-type"], hop["shovel-name"]),
		"hello 2 my_app s <nil> static current\n")
	equal(n.t, "has a timestamp", d.Headers["x-shovelled-timestamp"] != nil, true)
}

func TestStaticShovels(t *testing.T) {
	file := filepath.Join(t.TempDir(), "advanced.config")
	config := staticConfig(t)
	must.Succeed(t, os.WriteFile(file, []byte(config), 0o600))
	t.Setenv("RABBITMQ_ADVANCED_CONFIG_FILE", file)
	checkStaticShovels(startFireMQ(t))

	must.Succeed(t, os.WriteFile(file, []byte(strings.Replace(config, "guest:guest", "guest:hunter2#", 1)), 0o600))
	result := brokertest.Run(t, "", nil, "--ephemeral", "--amqp", brokertest.AnyPort, "--http", "off", "--fire", "off")
	contains(t, result.Stderr, file+":2: shovel.shovels.legacy: destinations.brokers: expected amqp://")
}

func TestInteropStaticShovels(t *testing.T) {
	rabbit := brokertest.StartRabbitMQ(t, brokertest.RabbitMQOptions{Plugins: "rabbitmq_shovel", Advanced: staticConfig(t)})
	checkStaticShovels(&node{t: t, amqp: rabbit.AMQPURL})
}
