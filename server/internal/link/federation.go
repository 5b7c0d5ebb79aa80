package link

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/server/internal/link/client"
)

// federation is what the roles of a federated exchange and a federated queue share.
type federation struct {
	federationDefinition // immutable, as are the next two
	w                    *worker
	remoteName           string // of the exchange or queue on the upstream

	editor
	// hops are the link's entry in x-received-from, for a first delivery and for a redelivery.
	hops [2][]table.Value
}

func (d federationDefinition) newLink(h *Host) *federation {
	f := &federation{federationDefinition: d, remoteName: d.key().remoteName}
	f.w = &worker{
		host: h, parameter: d.upstream, flow: d.options.Flow, noun: "federation link",
		localDestination: true,
		name:             fmt.Sprintf("Federation link (upstream: %s, policy: %s)", d.upstream.Name, d.object.Policy),
		log:              h.FederationLog.With("vhost", d.object.VHost, d.kind(), d.object.Name, "upstream", d.upstream.Name),
	}
	return f
}

func (d federationDefinition) start(h *Host) *worker {
	f := d.newLink(h)
	if d.object.IsQueue() {
		f.w.role = &federatedQueue{federation: f}
	} else {
		f.w.role = &federatedExchange{federation: f}
	}
	upstream, err := linkdef.ParseUpstream([]byte(d.upstream.Value), d.upstream.VHost)
	if err != nil {
		return f.w.refuse(err)
	}
	f.w.uris = upstream.URIs
	f.w.status = status{source: upstream.URIs[0].String(), dest: linkdef.LocalURI(d.object.VHost).String()}
	f.w.warnIgnored(upstream.Ignored)
	return f.w.launch(f.w.supervise)
}

func (d federationDefinition) kind() string {
	if d.object.IsQueue() {
		return "queue"
	}
	return "exchange"
}

// id has the form of RabbitMQ's link IDs, with twice the digits so that collisions are unlikely.
func (d federationDefinition) id() string {
	k := d.key()
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", []string{k.vhost, d.kind(), k.name, k.upstream, k.remoteName}))
	return fmt.Sprintf("%x", sum[:8])
}

func (d federationDefinition) consumerTag() string {
	tag := cmp.Or(d.options.ConsumerTag, "federation-link-"+d.upstream.Name)
	return shorten(tag, table.MaxName)
}

// shorten replaces the end of a name that exceeds limit bytes by a hash of the name.
func shorten(name string, limit int) string {
	if len(name) <= limit {
		return name
	}
	sum := sha256.Sum256([]byte(name))
	return fmt.Sprintf("%s %x", strings.ToValidUTF8(name[:limit-17], ""), sum[:8])
}

func (f *federation) openDestination(ctx context.Context) (destination, error) {
	dest, _, err := f.w.connectPublisher(ctx, []*linkdef.URI{linkdef.LocalURI(f.object.VHost)}, func(c *client.AMQP091) error {
		f.w.update(func(s *status) { s.localConnection = c.Name() })
		return nil
	})
	return dest, err
}

// connected describes the link for x-received-from. more are the fields after "redelivered".
func (f *federation) connected(uri *linkdef.URI, more ...table.Field) {
	f.w.update(func(s *status) { s.source = uri.String() })
	for i := range f.hops {
		hop := table.Table{text("uri", uri.String()), text(f.kind(), f.object.Name), {Name: "redelivered", Value: table.BoolValue(i == 1)}}
		f.hops[i] = []table.Value{table.TableValue(append(hop, more...))}
	}
}

func (f *federation) hop(m *client.Message) []table.Value {
	if m.Redelivered {
		return f.hops[1]
	}
	return f.hops[0]
}

// storeProperties is editor.store with trust-user-id applied.
func (f *federation) storeProperties(m *client.Message) {
	if !f.options.TrustUserID {
		f.Has &^= table.HasUserID
	}
	f.store(m)
}

func (f *federation) acknowledged(*client.Message) {}

// finished follows the end of a replaced queue; see exchangeSource.
func (f *federation) finished() bool { return true }

func (d federationDefinition) describe(w *worker) api.FederationLink {
	s := w.snapshot()
	l := api.FederationLink{
		ID: d.id(), VHost: d.object.VHost, Type: d.kind(), Upstream: d.upstream.Name, Policy: d.object.Policy,
		Status: s.state, BlockedStatus: s.blockedStatus(), Error: s.reason, Timestamp: s.timestamp(), URI: s.source,
		Forwarded: w.forwarded.Load(), Pending: w.pending.Load(),
		SetAside: w.setAsideCount.Load(), RefusedMessage: w.refused.Load().describe(),
	}
	if d.object.IsQueue() {
		l.Queue, l.UpstreamQueue, l.ConsumerTag = d.object.Name, d.key().remoteName, d.consumerTag()
	} else {
		l.Exchange, l.UpstreamExchange = d.object.Name, d.key().remoteName
	}
	if s.state == running {
		l.LocalConnection = s.localConnection
	} else if s.reason != "" {
		l.Status = "error"
	}
	return l
}

// FederationLinks lists the federation links by vhost, object and upstream.
func (m *Manager) FederationLinks() []api.FederationLink {
	all := []api.FederationLink{}
	for d, w := range m.current().workers {
		if f, ok := d.(federationDefinition); ok {
			all = append(all, f.describe(w))
		}
	}
	slices.SortStableFunc(all, func(a, b api.FederationLink) int {
		return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Type, b.Type), cmp.Compare(a.Exchange, b.Exchange),
			cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Upstream, b.Upstream), cmp.Compare(a.ID, b.ID))
	})
	return all
}

// RestartFederationLink reconnects a link, and reports whether it exists.
func (m *Manager) RestartFederationLink(id string) bool {
	return m.restart(func(d definition) bool {
		f, ok := d.(federationDefinition)
		return ok && f.id() == id
	})
}
