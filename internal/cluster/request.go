package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/firemq/firemq/internal/cluster/status"
)

const (
	forRequest = "request" // the purpose of a peer connection with one request and its response

	// handoverVersion is the report.MaxVersion from which a node serves forRequest and forClients.
	handoverVersion = 3
)

// The operations of a request.
const (
	opTransfer      = "transfer"       // hand over Term to Node, or to the best node
	opCloseClients  = "close_clients"  // close the clients that the sender forwards
	opHandoverState = "handover_state" // keep State for the term after Term
	opAdd           = "add"            // add Node at Address to the cluster
	opFinalOutcome  = "final_outcome"  // the final term Term has ended at Index, with Failure unless that is empty
)

type request struct {
	Op      string `json:"op"`
	Term    uint64 `json:"term,omitempty"`
	Node    string `json:"node,omitempty"`
	Address string `json:"address,omitempty"`
	State   []byte `json:"state,omitempty"`
	Index   uint64 `json:"index,omitempty"`
	Failure string `json:"failure,omitempty"`
}

// response is the result of a request, and an error unless Text is empty.
type response struct {
	Text       string `json:"error,omitempty"`
	Retry      bool   `json:"retry,omitempty"`
	NoSuchNode bool   `json:"no_such_node,omitempty"`
}

func (r response) Error() string { return r.Text }

func (r response) Is(kind error) bool {
	return r.Retry && kind == status.ErrRetry || r.NoSuchNode && kind == status.ErrNoSuchNode
}

// ask executes a request on the named node, which may be this one.
func (n *Node) ask(ctx context.Context, name string, q request) error {
	if name == n.cfg.Name {
		return n.execute(ctx, q, name)
	}
	return n.exchange(ctx, name, forRequest, q)
}

// exchange sends a request on a new connection, and returns its result.
func (n *Node) exchange(ctx context.Context, name, purpose string, q request) error {
	c, peer, err := n.dial(ctx, name, purpose)
	if err != nil {
		return fmt.Errorf("cannot reach node %s: %w: %w", name, err, status.ErrRetry)
	}
	defer c.Close()
	defer context.AfterFunc(ctx, c.closeOnDone)()
	if peer.MaxVersion < handoverVersion {
		return fmt.Errorf("node %s runs a release without planned handovers; stop and upgrade it", name)
	}
	var r response
	if err := errors.Join(c.writeJSON(q), c.readJSON(&r)); err != nil {
		return fmt.Errorf("node %s did not respond, and the request may have taken effect: %w", name, status.ErrRetry)
	}
	if r.Text != "" {
		return r
	}
	return nil
}

// receiveRequest serves the other end of ask.
func (n *Node) receiveRequest(c *peerConn, from string) error {
	return n.respond(c, func(q request) error { return n.execute(n.ctx, q, from) })
}

// respond serves the other end of exchange.
func (n *Node) respond(c *peerConn, execute func(request) error) error {
	var q request
	if err := c.readJSON(&q); err != nil {
		return err
	}
	var r response
	if err := execute(q); err != nil {
		r = response{err.Error(), errors.Is(err, status.ErrRetry), errors.Is(err, status.ErrNoSuchNode)}
	}
	return errors.Join(c.writeJSON(r), c.Close())
}

func (n *Node) execute(ctx context.Context, q request, from string) error {
	switch q.Op {
	case opTransfer:
		err := n.stepDown(ctx, q.Term, q.Node)
		if err == nil {
			n.yielded.Store(true)
		}
		return err
	case opAdd:
		n.cfg.Log.Info("adding a node at its own request", "node", q.Node, "address", q.Address)
		return n.Add(ctx, q.Node, q.Address)
	case opCloseClients:
		n.closeClientsOf(from)
	case opHandoverState:
		n.handoverState.Store(&q)
	case opFinalOutcome:
		n.outcome.Store(&q)
	default:
		return fmt.Errorf("unknown peer request %q; upgrade node %s", q.Op, n.cfg.Name)
	}
	return nil
}
