package cluster

import (
	"errors"
	"fmt"
	"slices"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/frames/table"
)

// The compacted stream of TestSimulationOfBrokers. A message's key follows from its number.
const (
	simTable     = "table"
	simTableKeys = 3
	simExchange  = "amq.fanout" // the default exchange gives a message no key
)

// declareTable needs the newest data format. Each commit closes a segment, so that passes have work.
func (c *simClient) declareTable() error {
	args, err := table.FromMap(map[string]any{
		"x-queue-type": "stream", "x-cleanup-policy": "compact", "x-min-cleanable-dirty-ratio": "0", "x-stream-max-segment-size-bytes": 1,
	})
	if err != nil {
		return err
	}
	if _, e := c.conn.DeclareQueue(&broker.QueueDeclare{Name: simTable, Durable: true, Args: args}); e != nil {
		return e
	}
	return asError(c.conn.BindQueue(simTable, simExchange, "", nil))
}

func (c *simClient) update(number int, body string) *broker.Error {
	properties := &table.Properties{Has: table.HasDeliveryMode, DeliveryMode: 2}
	return c.ch.Publish(c.broker.NewPublish(properties, simExchange, fmt.Sprint(number%simTableKeys), []byte(body)))
}

// compact fails unless it has removed a message.
func (c *simClient) compact() error {
	before := c.broker.StreamCompaction().Removed
	c.broker.CompactStreams()
	if c.broker.StreamCompaction().Removed == before {
		return errors.New("nothing was compacted")
	}
	return nil
}

// verifyTable expects one value of each key after a last pass: the newest confirmed one, or a later
// one whose confirm was lost.
func (l *ledger) verifyTable(c *simClient) error {
	if len(l.confirmed[simTable]) == 0 {
		return nil
	}
	if err := errors.Join(asError(c.publish(simTable, "closes the segment", true)), c.fence()); err != nil {
		return err
	}
	c.broker.CompactStreams()
	bodies, err := c.readAll(simTable)
	if err != nil {
		return fmt.Errorf("read %s: %w", simTable, err)
	}
	var stored []int
	var newest [simTableKeys]int
	for _, body := range bodies[:len(bodies)-1] {
		number := l.numberOf(body)
		if number == 0 || newest[number%simTableKeys] != 0 {
			return fmt.Errorf("%s has the damaged message or repeated key %.20q after %v", simTable, body, stored)
		}
		newest[number%simTableKeys] = number
		stored = append(stored, number)
	}
	if !slices.IsSorted(stored) {
		return fmt.Errorf("%s has its messages out of order: %v", simTable, stored)
	}
	for _, number := range l.confirmed[simTable] {
		if newest[number%simTableKeys] < number {
			return fmt.Errorf("%s has lost the confirmed message %d, and has %v", simTable, number, stored)
		}
	}
	return nil
}
