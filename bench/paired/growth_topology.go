//go:build linux

package main

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/firemq/firemq/frames/amqp"
)

const (
	// The queues have their own vhost, because the probe must survive its deletion.
	growthVhost    = "growth"
	growthExchange = "growth"
	queuePrefix    = "queue-"
)

func queueName(i int) []byte { return fmt.Append(nil, queuePrefix, i) }

// connectAMQP replaces t.amqp.
func (t *trial) connectAMQP(vhost string) error {
	if t.amqp != nil {
		t.amqp.Close()
	}
	socket, err := t.dial(net.Dialer{}, amqpPort)
	if err != nil {
		return err
	}
	t.amqp, err = loginAMQP(socket, "guest", vhost, 0)
	return err
}

// declare creates the vhost if necessary, and calls add for each object with a new connection.
func (t *trial) declare(add func(c *amqpConn, i int)) error {
	if err := t.api(http.MethodPut, "/api/vhosts/"+growthVhost, "{}"); err != nil {
		return err
	}
	if err := t.permit("guest", growthVhost); err != nil {
		return err
	}
	if err := t.connectAMQP(growthVhost); err != nil {
		return err
	}
	t.amqp.add(&amqp.ExchangeDeclare{Exchange: []byte(growthExchange), Type: []byte("topic"), Durable: true, NoWait: true})
	for i := range t.size {
		add(t.amqp, i)
	}
	return t.amqp.flush()
}

func declareExclusive(t *trial) error {
	err := t.declare(func(c *amqpConn, i int) {
		c.add(&amqp.QueueDeclare{Queue: queueName(i), Exclusive: true, NoWait: true})
	})
	return errors.Join(err, queuesAre(1)(t))
}

func declareAutoDelete(t *trial) error {
	err := t.declare(func(c *amqpConn, i int) {
		c.add(&amqp.QueueDeclare{Queue: queueName(i), AutoDelete: true, NoWait: true})
		c.add(&amqp.BasicConsume{Queue: queueName(i), ConsumerTag: queueName(i), NoWait: true})
	})
	return errors.Join(err, queuesAre(1)(t))
}

func declareDurable(t *trial) error {
	err := t.declare(func(c *amqpConn, i int) {
		c.add(&amqp.QueueDeclare{Queue: queueName(i), Durable: true, NoWait: true})
	})
	return errors.Join(err, queuesAre(1)(t))
}

func binding(queue, key int) method {
	return &amqp.QueueBind{Queue: queueName(queue), Exchange: []byte(growthExchange), RoutingKey: fmt.Append(nil, "key.", key), NoWait: true}
}

func bindEachQueue(t *trial) error {
	err := t.declare(func(c *amqpConn, i int) { c.add(binding(i, i)) })
	return errors.Join(err, bindingsAre(1)(t))
}

func bindOneQueue(t *trial) error {
	err := t.declare(func(c *amqpConn, i int) {
		if i == 0 {
			c.add(&amqp.QueueDeclare{Queue: queueName(0), Durable: true, NoWait: true})
		}
		c.add(binding(0, i))
	})
	return errors.Join(err, bindingsAre(1)(t))
}

func closeConnection(t *trial) error {
	t.amqp.pending = (&amqp.ConnectionClose{ReplyCode: 200}).AppendFrame(nil, 0)
	return t.amqp.call(amqp.IDConnectionCloseOk)
}

func closeChannel(t *trial) error {
	t.amqp.add(&amqp.ChannelClose{ReplyCode: 200})
	return t.amqp.call(amqp.IDChannelCloseOk)
}

func deleteQueue(t *trial) error {
	t.amqp.add(&amqp.QueueDelete{Queue: queueName(0)})
	return t.amqp.call(amqp.IDQueueDeleteOk)
}

func deleteExchange(t *trial) error {
	t.amqp.add(&amqp.ExchangeDelete{Exchange: []byte(growthExchange)})
	return t.amqp.call(amqp.IDExchangeDeleteOk)
}

func deleteVhost(t *trial) error { return t.api(http.MethodDelete, "/api/vhosts/"+growthVhost, "") }

func addPolicy(t *trial) error {
	name := t.unique("policy-")
	return t.api(http.MethodPut, "/api/policies/"+growthVhost+"/"+name,
		fmt.Sprintf(`{"pattern": "^%s\\.", "apply-to": "queues", "definition": {"max-length": 10}}`, name))
}

func policiesExist(t *trial) error {
	return t.api(http.MethodGet, fmt.Sprint("/api/policies/", growthVhost, "/policy-", t.serial), "")
}

// queuesAre checks that the broker has this multiple of the trial's size, as do the like steps.
func queuesAre(multiple int) step { return listed("/api/queues?name="+queuePrefix+"&", multiple) }

// queuesAreSaved also waits for FireMQ's delayed save of the definitions. Its delay grows with the time
// of the previous save, so no fixed pause covers it.
func queuesAreSaved(t *trial) error {
	last := strconv.Quote(string(queueName(t.size - 1)))
	file := filepath.Join(t.broker.dataDir(0), "definitions.json")
	if t.isFireMQ(t.broker.name) && !strings.Contains(readText(file), last) {
		return fmt.Errorf("%s lacks the queue %s", file, last)
	}
	return queuesAre(1)(t)
}

func bindingsAre(multiple int) step { return listed("/api/bindings?paginate=true&", multiple) }

func listQueues(t *trial) error { return t.readPage("/api/queues/" + growthVhost + "?") }

func scrapeQueues(t *trial) error { return t.scrapeGauge("rabbitmq_queues") }
