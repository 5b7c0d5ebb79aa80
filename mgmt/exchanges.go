package mgmt

import (
	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/jsonview"
	"github.com/firemq/firemq/mgmt/internal/stats"
)

func listExchanges(r *request) error {
	var all []broker.ExchangeRef
	vhosts := r.scope()
	for _, v := range vhosts {
		all = concat(all, r.s.opt.Broker.ExchangeRefs(v))
	}
	w, err := r.rates()
	if err != nil {
		return err
	}
	w.RLock()
	defer w.RUnlock()
	view := func(x *broker.ExchangeRef, _ jsonview.Parts) api.Exchange { return r.exchange(w, new(x.View())) }
	return listingOf(all, (*broker.ExchangeRef).Name, view).named("name", len(vhosts) == 1).respond(r)
}

func (r *request) exchange(w *stats.View, v *broker.ExchangeView) api.Exchange {
	x := api.Exchange{
		Name: v.Name, VHost: v.VHost, Type: v.Type, Durable: v.Durable, AutoDelete: v.AutoDelete, Internal: v.Internal,
		Arguments: argumentMap(v.Args), User: "firemq",
	}
	if v.Governing.User != nil {
		x.Policy = v.Governing.User.Name
	}
	r.showHeld(&x, v)
	s := w.Exchanges[v.Stats]
	if in := v.Stats.In.Load(); in > 0 {
		x.MessageStats = append(x.MessageStats, api.Stat{Name: "publish_in", Total: in, Details: s.Details(0, int64(in), w.Now, w.Messages)})
	}
	if out := v.Stats.Out.Load(); out > 0 {
		x.MessageStats = append(x.MessageStats, api.Stat{Name: "publish_out", Total: out, Details: s.Details(1, int64(out), w.Now, w.Messages)})
	}
	return x
}

func (r *request) exchangeOf() (broker.ExchangeView, error) {
	x, ok := r.s.opt.Broker.Exchange(r.vars["vhost"], exchangeSegment(r.vars["exchange"]))
	if !ok {
		return x, missing(ops.ExchangeNotFound)
	}
	return x, nil
}

func getExchange(r *request) error {
	x, err := r.exchangeOf()
	if err != nil {
		return err
	}
	w, err := r.rates()
	if err != nil {
		return err
	}
	w.RLock()
	defer w.RUnlock()
	return r.ok(api.ExchangeDetail{Exchange: r.exchange(w, &x), Incoming: []any{}, Outgoing: []any{}})
}

func putExchange(r *request, input input[ops.ExchangeDeclaration]) error {
	in, err := input.decode()
	if err != nil {
		return err
	}
	d := broker.ExchangeDeclare{
		Name: exchangeSegment(r.vars["exchange"]), Type: in.Type,
		Durable: in.Durable, AutoDelete: in.AutoDelete, Internal: in.Internal, Args: ops.Table(in.Arguments),
	}
	if !broker.IsExchangeType(d.Type) {
		return badRequestf("invalid exchange type '%s'", d.Type)
	}
	if err := shortName("exchange", d.Name); err != nil {
		return err
	}
	_, existed := r.s.opt.Broker.Exchange(r.vars["vhost"], d.Name)
	return r.act(func(c *broker.Conn) error {
		if e := c.DeclareExchange(&d); e != nil {
			return refusal(e)
		}
		return r.done(!existed)
	})
}

func deleteExchange(r *request, input input[ops.ExchangeDeletion]) error {
	x, err := r.exchangeOf()
	if err != nil {
		return err
	}
	in, err := input.decode()
	if err != nil {
		return err
	}
	return r.act(func(c *broker.Conn) error {
		if e := c.DeleteExchange(x.Name, in.IfUnused); e != nil {
			return refusal(e)
		}
		return r.done(false)
	})
}
