package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

// The states of api.Inventory that a migration tells apart.
const (
	ready          = "ready"
	unacknowledged = "unacknowledged"
)

const (
	// liveLag covers a dead letter that has left one of RabbitMQ's queues and not reached the next.
	liveLag = time.Second
	// tickLag is twice the interval at which RabbitMQ counts the messages of quorum queues and streams.
	tickLag = 10 * time.Second
)

// survey lists the objects that hold messages in any state, or whose counts are unknown. An empty
// vhost selects all. The counts can be as old as s.lag.
func (s *migrationSource) survey(ctx context.Context, vhost string) ([]api.Contents, error) {
	if !s.overview.isFireMQ() {
		s.lag = max(s.lag, liveLag)
		return s.surveyLists(ctx, vhost)
	}
	vhosts := []struct{ Name string }{{vhost}}
	if vhost == "" {
		err := s.get(ctx, ops.ListVHosts.At().Columns("name"), &vhosts)
		if err != nil {
			return nil, err
		}
	}
	var all []api.Contents
	for _, v := range vhosts {
		var inventory api.Contents
		err := s.get(ctx, ops.GetVHostInventory.At(v.Name), &inventory)
		if errors.Is(err, errNotFound) {
			return s.surveyLists(ctx, vhost)
		}
		if err != nil {
			return nil, err
		}
		s.hasInventory = true
		all = append(all, inventory.Objects...)
	}
	return all, nil
}

// listed has the counts of a queue or an exchange in the lists of RabbitMQ and of older FireMQ releases.
type listed struct {
	VHost, Name, Type string
	Messages          *int // nil for a queue that is down
	Ready             int  `json:"messages_ready"`
	Unacknowledged    int  `json:"messages_unacknowledged"`
	Delayed           int  `json:"messages_delayed"`
	DeadLetters       int  `json:"messages_dlx"`
}

func (s *migrationSource) surveyLists(ctx context.Context, vhost string) ([]api.Contents, error) {
	// Without statistics, RabbitMQ asks each classic queue instead of its management database.
	direct := !s.overview.isFireMQ()
	listQueues := listIn(vhost, &ops.ListQueues, &ops.ListVHostQueues, ops.QueueQuery{DisableStats: direct, Totals: direct})
	listExchanges := listIn(vhost, &ops.ListExchanges, &ops.ListVHostExchanges, ops.None{})
	listExchanges.NoStatistics = direct
	var exchanges, queues []listed
	// Messages travel from exchanges to queues, so this order does not miss one between the requests.
	err := cmp.Or(s.get(ctx, listExchanges, &exchanges), s.get(ctx, listQueues, &queues))
	if err != nil {
		return nil, err
	}
	var all []api.Contents
	for _, x := range exchanges {
		c := api.Contents{Object: api.Object{Type: "exchange", VHost: x.VHost, Name: x.Name}}
		addState(&c, "held", x.Delayed)
		all = append(all, c)
	}
	for _, q := range queues {
		if direct && q.Type != "classic" {
			s.lag = tickLag
		}
		if q.Type == "stream" && q.Messages == nil { // RabbitMQ's totals omit streams
			counts, err := s.inspect(ctx, &migratedQueue{VHost: q.VHost, Name: q.Name})
			if err == nil {
				q.Messages = &counts.Messages
			}
		}
		all = append(all, q.contents())
	}
	return slices.DeleteFunc(all, func(c api.Contents) bool { return c.Summary == "" }), nil
}

// listIn covers all vhosts if vhost is empty.
func listIn[In, Out any](vhost string, all, inVHost *ops.Op[In, Out], in In) ops.Call {
	if vhost == "" {
		return all.With(in)
	}
	return inVHost.With(in, vhost)
}

func (q listed) contents() api.Contents {
	c := api.Contents{Object: api.Object{Type: "queue", VHost: q.VHost, Name: q.Name}}
	if q.Type == "stream" {
		c.Type = q.Type
	}
	switch {
	case q.Messages == nil:
		c.Summary = "an unknown number, because it is down or the user has no access"
	case q.Type == "stream":
		addState(&c, "stored", *q.Messages)
	default:
		addState(&c, ready, q.Ready)
		addState(&c, unacknowledged, q.Unacknowledged)
		addState(&c, "delayed", q.Delayed)
		addState(&c, "dead_letters", q.DeadLetters)
		addState(&c, "delayed_retries_or_dead_letters", *q.Messages-c.Total) // RabbitMQ lists only their sum
	}
	return c
}

func addState(c *api.Contents, state string, n int) {
	if n <= 0 {
		return
	}
	if c.States == nil {
		c.States = map[string]int{}
	} else {
		c.Summary += ", "
	}
	c.Total += n
	c.States[state] = n
	c.Summary += fmt.Sprint(n, " ", strings.ReplaceAll(state, "_", " "))
}
