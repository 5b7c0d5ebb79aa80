package prometheus

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	paho "github.com/eclipse/paho.mqtt.golang"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

var queueTypes = []string{"classic", "quorum", "stream"}

// globalCounters returns the rabbitmq_global_messages_* series of a scrape, without that prefix.
func globalCounters(t *testing.T, url string) map[string]string {
	t.Helper()
	series := map[string]string{}
	line := regexp.MustCompile(`(?m)^rabbitmq_global_messages_(\w+)\{(.*)\} (\d+)(?:\.0)?$`)
	for _, m := range line.FindAllStringSubmatch(string(get(t, url+"/metrics")), -1) {
		labels := strings.Split(m[2], ",")
		slices.Sort(labels)
		series[m[1]+"{"+strings.Join(labels, ",")+"}"] = m[3]
	}
	return series
}

// useEveryQueueType makes a different number of round trips for each type, so that a counter with
// the wrong label has the wrong value.
func useEveryQueueType(t *testing.T, client func(kind string) roundTrip) {
	t.Helper()
	for i, kind := range queueTypes {
		trip := client(kind)
		for range i + 1 {
			must.Succeed(t, trip())
		}
	}
}

// getAndDeadLetter uses the counters of basic.get, redeliveries and dead letters.
func getAndDeadLetter(t *testing.T, ch *amqp.Channel, kind string, args amqp.Table) {
	t.Helper()
	args["x-queue-type"] = kind
	q, err := ch.QueueDeclare(fmt.Sprint("get-", kind, len(args)), true, false, false, false, args)
	must.Succeed(t, err)
	_, _, err = ch.Get(q.Name, false)
	must.Succeed(t, err)
	next := func(autoAck bool) amqp.Delivery {
		must.Within(t, limit, "a message is ready", func() bool {
			q, err = ch.QueueDeclarePassive(q.Name, true, false, false, false, nil)
			must.Succeed(t, err)
			return q.Messages > 0
		})
		d, _, err := ch.Get(q.Name, autoAck)
		must.Succeed(t, err)
		return d
	}
	must.Succeed(t, fill(ch, "", q.Name, 1))
	next(true)
	must.Succeed(t, fill(ch, "", q.Name, 1))
	must.Succeed(t, next(false).Reject(true))
	must.Succeed(t, next(false).Reject(false))
}

func mqttAtQoS0(t *testing.T, a addresses) {
	t.Helper()
	c, received := dialMQTT(t, a, "qos0", true), make(chan struct{}, 1)
	must.Succeed(t, done(c.Subscribe("weather", 0, func(paho.Client, paho.Message) { received <- struct{}{} })))
	must.Succeed(t, done(c.Publish("weather", 0, false, "x")))
	_, err := receive(received)
	must.Succeed(t, err)
}

func directReply(t *testing.T, ch *amqp.Channel) {
	t.Helper()
	declare(t, ch, "requests", "classic")
	requests, err := ch.Consume("requests", "", true, false, false, false, nil)
	must.Succeed(t, err)
	replies, err := ch.Consume("amq.rabbitmq.reply-to", "", true, false, false, false, nil)
	must.Succeed(t, err)
	must.Succeed(t, ch.Publish("", "requests", false, false, amqp.Publishing{ReplyTo: "amq.rabbitmq.reply-to"}))
	request, err := receive(requests)
	must.Succeed(t, err)
	must.Succeed(t, fill(ch, "", request.ReplyTo, 1))
	_, err = receive(replies)
	must.Succeed(t, err)
}

// awaitEmpty waits until differences returns nothing, because acks are counted after the client
// has sent them.
func awaitEmpty(t *testing.T, differences func() []string) {
	t.Helper()
	must.Succeed(t, must.Poll(every, limit, func() error {
		if list := differences(); len(list) > 0 {
			return errors.New("\n" + strings.Join(list, "\n"))
		}
		return nil
	}))
}

func TestCountersMatchRabbitMQ(t *testing.T) {
	t.Parallel()
	rabbit := brokertest.StartRabbitMQ(t, brokertest.RabbitMQOptions{Listeners: []string{"metrics", "mqtt", "stream"}})
	s := startSite(t, 90*day)
	for _, a := range []addresses{s.addresses, addressesOf(rabbit.Addr)} {
		conn := dial(t, a.amqpURL)
		useEveryQueueType(t, func(kind string) roundTrip { return amqpClient(t, conn, kind) })
		useEveryQueueType(t, func(kind string) roundTrip { return amqp10Client(t, a, kind) })
		must.Succeed(t, mqttClient(t, a)())
		must.Succeed(t, streamClient(t, a)())
		mqttAtQoS0(t, a)
		directReply(t, channel(t, conn))
		for _, kind := range queueTypes[:2] {
			getAndDeadLetter(t, channel(t, conn), kind, amqp.Table{})
			getAndDeadLetter(t, channel(t, conn), kind, amqp.Table{"x-dead-letter-exchange": "amq.fanout"})
		}
	}
	unused := regexp.MustCompile(`protocol="(mqtt310|mqtt50)"`) // their series start with their first client
	// RabbitMQ leaves these at 0, although the clients have done what they count.
	onlyOurs := regexp.MustCompile(`^(delivered_consume_manual_ack_total\{protocol="amqp10"|(delivered_consume_auto_ack|routed)_total\{protocol="stream")`)
	awaitEmpty(t, func() (differences []string) {
		ours, theirs := globalCounters(t, s.HTTPURL), globalCounters(t, "http://"+rabbit.Addr("metrics"))
		if len(theirs) < 100 {
			t.Fatalf("RabbitMQ has only %d series", len(theirs))
		}
		for _, series := range slices.Sorted(maps.Keys(theirs)) {
			excused := unused.MatchString(series) || onlyOurs.MatchString(series) && theirs[series] == "0" && ours[series] != ""
			if !excused && ours[series] != theirs[series] {
				differences = append(differences, fmt.Sprintf("%s is %q, and %q in RabbitMQ", series, ours[series], theirs[series]))
			}
		}
		return differences
	})
}

// RabbitMQ has no such labels: it lacks the FireMQ protocol, and counts STOMP as AMQP 0-9-1.
func TestCountersOfSTOMPAndFire(t *testing.T) {
	s := startSite(t, 90*day)
	useEveryQueueType(t, func(kind string) roundTrip { return stompClient(t, s.addresses, kind) })
	useEveryQueueType(t, func(kind string) roundTrip { return fireClient(t, s, kind) })
	awaitEmpty(t, func() (differences []string) {
		counters := globalCounters(t, s.HTTPURL)
		for i, kind := range queueTypes {
			for _, format := range []string{`delivered_total{protocol="%s",queue_type="rabbit_%s_queue"}`, `acknowledged_total{protocol="%s",queue_type="rabbit_%s_queue"}`} {
				for _, protocol := range []string{"stomp12", "fire1"} {
					if series := fmt.Sprintf(format, protocol, kind); counters[series] != fmt.Sprint(i+1) {
						differences = append(differences, fmt.Sprintf("%s is %q, want %d", series, counters[series], i+1))
					}
				}
			}
		}
		return differences
	})
}
