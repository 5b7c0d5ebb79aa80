package link

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/server/internal/link/client"
)

// These bound one call of Backlogs. A backlog that is not counted in time is unknown.
const (
	backlogTimeout     = 5 * time.Second
	backlogConnections = 16
)

// Backlogs implements broker.Options.LinkBacklogs.
func (m *Manager) Backlogs(change broker.FederationChange) []broker.LinkBacklog {
	m.Sync() // the workers may lag behind an earlier change
	ctx, cancel := context.WithTimeout(context.Background(), backlogTimeout)
	defer cancel()
	// Without a cluster name, each link that remains counts as moved, which also keeps its messages.
	plan := planLinks(change.Exchanges, change.Parameters, "")
	workers := m.current().workers
	backlogs := make([]broker.LinkBacklog, 0, len(workers)) // never grows, so the pointers stay valid
	var counting sync.WaitGroup
	slots := make(chan struct{}, backlogConnections)
	for d, w := range workers {
		link, ok := d.(federationDefinition)
		uris := w.uris
		if r, retired := d.(retirement); retired {
			link, ok = r.link, r.moved && !w.ended()
			uris = []*linkdef.URI{r.queue.uri}
		}
		if !ok || len(uris) == 0 || link.object.IsQueue() || link.object.VHost != change.VHost {
			continue
		}
		deleted := plan.stopCause(link) == errRemoved && link.options.CleanupMode != "never"
		if !deleted && !change.Endangered[link.object.Name] {
			continue
		}
		backlogs = append(backlogs, broker.LinkBacklog{Exchange: link.object.Name, Upstream: link.upstream.Name, Deleted: deleted})
		backlog := &backlogs[len(backlogs)-1]
		slots <- struct{}{}
		counting.Go(func() {
			ready, err := link.countReady(ctx, w.host, uris)
			backlog.Messages = ready + int(w.received.Load())
			backlog.Unknown = err != nil
			<-slots
		})
	}
	counting.Wait()
	slices.SortFunc(backlogs, func(a, b broker.LinkBacklog) int {
		return cmp.Or(cmp.Compare(a.Exchange, b.Exchange), cmp.Compare(a.Upstream, b.Upstream))
	})
	return backlogs
}

// countReady uses a connection of its own, because only the worker's goroutine may use the link's.
func (d federationDefinition) countReady(ctx context.Context, h *Host, uris []*linkdef.URI) (n int, _ error) {
	f := federatedExchange{federation: d.newLink(h)}
	c, uri, err := f.w.connect091(ctx, uris, func(*client.AMQP091) error { return nil })
	if err != nil {
		return 0, err
	}
	defer c.Close()
	for _, name := range queueNames(f.queueName(uri)) {
		var counts amqp.QueueDeclareOk
		_, err := exists(ctx, c, passiveQueue(name), &counts)
		if err != nil {
			return 0, err
		}
		n += int(counts.MessageCount)
	}
	return n, nil
}
