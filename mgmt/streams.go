package mgmt

import (
	"slices"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/jsonview"
)

// The routes in this file are those of RabbitMQ's stream management plugin.

type streamConnection struct {
	api.Peer
	User string `json:"user"`
	Node string `json:"node"`
}

type streamConsumer struct {
	Queue          api.QueueName    `json:"queue"`
	Connection     streamConnection `json:"connection_details"`
	SubscriptionID int              `json:"subscription_id"`
	Credits        int64            `json:"credits"`
	Consumed       uint64           `json:"consumed"`
	Offset         uint64           `json:"offset"`
	OffsetLag      uint64           `json:"offset_lag"`
	Active         bool             `json:"active"`
	ActivityStatus string           `json:"activity_status"`
	Properties     map[string]any   `json:"properties"`
}

type streamPublisher struct {
	Queue       api.QueueName    `json:"queue"`
	Connection  streamConnection `json:"connection_details"`
	PublisherID int              `json:"publisher_id"`
	Reference   string           `json:"reference"`
	Published   uint64           `json:"published"`
}

// showStream adds the figures of a stream, whose messages are not in memory.
func showStream(q *api.Queue, s *broker.StreamCounts) {
	q.Segments, q.FirstOffset, q.CommittedOffset, q.MaxOffsetLag = &s.Segments, &s.First, new(int64(s.Next)-1), &s.MaxLag
	q.MessagesRAM, q.MessagesReadyRAM, q.MessageBytesRAM = 0, 0, 0
	if q.Consumers > 0 && s.MaxLag == 0 {
		q.ConsumerCapacity, q.ConsumerUtilisation = 1, 1
	}
}

// streams returns the streams that the path selects.
func (r *request) streams() []*broker.Queue {
	name, one := r.vars["queue"]
	return slices.DeleteFunc(r.queues(), func(q *broker.Queue) bool { return !q.IsStream() || one && q.Name() != name })
}

// streamClient describes a connection, if the path selects it and the user may see it.
func (r *request) streamClient(c *broker.ConnInfo, user string) (streamConnection, bool) {
	name, one := r.vars["connection"]
	return streamConnection{peerOf(c), user, r.s.opt.Node}, (!one || c.Name == name) && (r.seesAll() || user == r.user.Name)
}

func listStreamConnections(r *request) error {
	w, err := r.rates()
	if err != nil {
		return err
	}
	w.RLock()
	defer w.RUnlock()
	conns := slices.DeleteFunc(r.connections(), func(c broker.ConnView) bool { return c.Protocol != "stream" })
	return list(r, conns, func(c *broker.ConnView) string { return c.Name },
		func(c *broker.ConnView, need jsonview.Parts) api.Connection { return r.connection(w, c, need) })
}

func listStreamConsumers(r *request) error {
	items := []streamConsumer{}
	for _, q := range r.streams() {
		views := q.Consumers()
		for i, c := range r.consumers(views) {
			s := views[i].Stream
			if conn, visible := r.streamClient(views[i].Connection, views[i].User); visible && s.Native {
				items = append(items, streamConsumer{
					c.Queue, conn, int(s.ID), s.Credit, s.Delivered, s.Offset, s.Lag, c.Active, c.ActivityStatus, c.Arguments,
				})
			}
		}
	}
	return plain(r, items)
}

func listStreamPublishers(r *request) error {
	items := []streamPublisher{}
	for _, q := range r.streams() {
		for _, p := range q.StreamPublishers() {
			if conn, visible := r.streamClient(p.Connection, p.User); visible {
				items = append(items, streamPublisher{api.QueueName{Name: q.Name(), VHost: q.VHost()}, conn, int(p.ID), p.Name, p.Published})
			}
		}
	}
	return plain(r, items)
}

func getStreamTracking(r *request) error {
	q, err := r.queueOf()
	if err != nil || !q.IsStream() {
		return missing
	}
	return r.act(func(c *broker.Conn) error {
		if _, e := c.StreamStats(q.Name()); e != nil { // checks the read permission
			return refusal(e)
		}
		offsets, sequences := q.StreamTracking()
		return r.ok(map[string]any{"offsets": offsets, "writers": sequences})
	})
}
