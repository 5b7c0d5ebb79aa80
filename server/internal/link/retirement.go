package link

import (
	"context"
	"errors"
	"time"

	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/server/internal/link/client"
)

// retirementTimeout is how long a retirement tries to reach its upstream.
const retirementTimeout = time.Hour

var (
	errNothingToDrain = errors.New("no queue is left")
	errQueueInUse     = errors.New("another link may use it")
	errSiblingDown    = errors.New("another link of the exchange is not connected, and may use it")
)

// upstreamQueue is the queue that a federated exchange's link has consumed.
type upstreamQueue struct {
	uri  *linkdef.URI
	name string
}

// retirement deletes the queue of a link that has a new address, or was removed while it was
// disconnected. It exists only in memory.
type retirement struct {
	manager *Manager
	link    federationDefinition
	queue   upstreamQueue
	moved   bool // the exchange is still federated, and receives the queue's messages first
}

// retiredExchange is the role of a retirement.
type retiredExchange struct {
	*federatedExchange
	retirement retirement
}

func (r retirement) start(h *Host) *worker {
	f := r.link.newLink(h)
	role := &retiredExchange{&federatedExchange{federation: f}, r}
	f.w.role, f.w.noun = role, "retired federation link"
	f.w.log = f.w.log.With("upstream_queue", r.queue.name, "uri", r.queue.uri.String())
	return f.w.launch(role.run)
}

func (r *retiredExchange) run(ctx context.Context) {
	deadline := time.Now().Add(retirementTimeout)
	for ctx.Err() == nil {
		err := r.attempt(ctx)
		code := client.Code(err)
		switch {
		case errors.Is(err, errNothingToDrain):
			r.w.log.Info("deleted the queue of a former federation link on its upstream")
			return
		case err != nil && time.Now().After(deadline), errors.Is(err, errQueueInUse), code == amqp.CodeAccessRefused, code == amqp.CodeNotAllowed:
			r.w.log.Warn("the queue of a former federation link was not deleted; if it stays without a consumer, "+
				"delete it on the upstream", "reason", err.Error())
			return
		}
		sleep(ctx, r.options.ReconnectDelay)
	}
}

// attempt deletes one of the link's two possible queues.
func (r *retiredExchange) attempt(ctx context.Context) error {
	if r.retirement.moved {
		return (&transfer{worker: r.w}).run(ctx)
	}
	src, err := r.openSource(ctx)
	if err == nil {
		src.close(ctx, true)
	}
	return err
}

// otherPeers lists the brokers that the exchange's current links consume from. An address can be an
// alias, so only these show whether the queue is obsolete.
func (r *retiredExchange) otherPeers() (map[peer]bool, error) {
	workers := r.retirement.manager.current().workers
	if workers[r.retirement] != r.w { // the manager is still starting the links
		return nil, errSiblingDown
	}
	peers := map[peer]bool{}
	for d, w := range workers {
		f, ok := d.(federationDefinition)
		if !ok || f.key().objectKey != r.key().objectKey {
			continue
		}
		s := w.snapshot()
		if s.state != running {
			return nil, errSiblingDown
		}
		peers[s.peer] = true
	}
	return peers, nil
}

// retiredSource consumes a queue that receives no more messages, and deletes it.
type retiredSource struct{ consumer }

func (r *retiredExchange) openSource(ctx context.Context) (source, error) {
	peers, err := r.otherPeers()
	if err != nil {
		return nil, err
	}
	c, uri, err := r.connectUpstream(ctx, []*linkdef.URI{r.retirement.queue.uri})
	if err != nil {
		return nil, err
	}
	s := &retiredSource{consumer{AMQP091: c, w: r.w, uri: uri, tag: r.consumerTag()}}
	err = errQueueInUse
	if !peers[peer{c.ClusterName, uri.VHost}] {
		err = s.unbind(ctx, r.retirement.queue.name)
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return s, nil
}

// unbind selects a queue of the link, and deletes the exchanges in front of it.
func (s *retiredSource) unbind(ctx context.Context, name string) error {
	names, found, err := findQueues(ctx, s.AMQP091, name)
	switch {
	case errors.Is(err, errOtherConsumer):
		return errQueueInUse
	case err != nil:
		return err
	case found[0]:
		s.queue = names[0]
	case found[1]:
		s.queue = names[1]
	default:
		return errNothingToDrain
	}
	err = s.Call(ctx, &amqp.ExchangeDelete{Exchange: []byte(name + " A")}, nil)
	if err != nil {
		return err
	}
	return s.Call(ctx, &amqp.ExchangeDelete{Exchange: []byte(name + " B")}, nil)
}

func (s *retiredSource) start(ctx context.Context, t *transfer) error {
	s.drain(t)
	return s.consume(ctx, t, nil)
}

func (s *retiredSource) close(_ context.Context, finished bool) {
	if finished {
		s.deleteQueues(s.queue)
	}
	s.Close()
}
