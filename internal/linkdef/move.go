package linkdef

import (
	"errors"
	"net/url"
	"strings"
	"time"

	"github.com/firemq/firemq/internal/moves"
)

// ErrMoving refuses a second pass into a queue.
var ErrMoving = errors.New("the queue already has a pass; run only one migration at a time")

// ParseMove returns the shovel that makes a pass into a queue of the link's own broker. The source is
// the queue with the same name. r.URI has the parameters of AMQP 0-9-1, whatever the protocol.
func ParseMove(vhost, queue string, r moves.Request) (*Shovel, error) {
	if r.Messages <= 0 {
		return nil, errors.New("messages must be positive")
	}
	from, err := ParseURI(r.URI)
	if err != nil {
		return nil, err
	}
	if from.Local {
		return nil, errors.New("the source's URI needs a host")
	}
	to := LocalURI(vhost)
	to.OnlyQueue = queue
	to.Moves = true
	endpoint := func(u *URI) Endpoint {
		if !r.AMQP10 {
			return Endpoint{URIs: []*URI{u}, Protocol: AMQP091, Queue: queue, Predeclared: true}
		}
		u.useAMQP10()
		name := strings.ReplaceAll(url.QueryEscape(queue), "+", "%20")
		return Endpoint{URIs: []*URI{u}, Protocol: AMQP10, Address: "/queues/" + name}
	}
	return &Shovel{
		Flow:   Flow{Confirm: true, Prefetch: moves.Prefetch, ReconnectDelay: time.Second},
		Source: endpoint(from), Dest: endpoint(to),
		DeleteAfter: int64(r.Messages), ConsumerTag: "shovel", KeepRouting: true,
	}, nil
}

// useAMQP10 keeps the vhost and the kind of login of an AMQP 0-9-1 URI.
func (u *URI) useAMQP10() {
	sasl := "plain"
	if u.Mechanism() == "EXTERNAL" {
		sasl = "external"
	}
	if u.query == nil {
		u.query = url.Values{}
	}
	u.query.Set("sasl", sasl)
	u.amqp10 = true
	u.hasVHost = true
}
