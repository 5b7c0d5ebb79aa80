package mgmt

import (
	"cmp"
	"net/url"
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/jsonview"
	"github.com/firemq/firemq/route"
)

func bindingOf(b *route.Binding) api.Binding {
	kind := "queue"
	if b.ToExchange {
		kind = "exchange"
	}
	return api.Binding{
		Source: b.Source, VHost: b.VHost, Destination: b.Dest, DestinationType: kind, RoutingKey: b.Key,
		Arguments: argumentMap(b.Args), PropertiesKey: propertiesKey(b.Key, b.Args),
	}
}

// bindings answers with the bindings of the scope that f picks.
func (r *request) bindings(f broker.BindingFilter) error {
	// Paging is opt-in, because existing clients expect an array even if they send ?page=.
	if r.common.Paginate {
		return r.pagedBindings(f)
	}
	var all []route.Binding
	for _, v := range r.scope() {
		all = concat(all, r.s.opt.Broker.Bindings(v, f))
	}
	if field := r.common.Sort; field != "" {
		all = jsonview.SortBy(all, field, r.common.SortReverse.Text() == "true", len(all), func(b *route.Binding, _ jsonview.Parts) api.Binding { return bindingOf(b) })
	}
	return r.items(jsonview.EncodeList(nil, all, bindingOf, jsonview.ParseColumns(r.common.Columns)))
}

// pagedBindings omits the bindings of the default exchange.
func (r *request) pagedBindings(f broker.BindingFilter) error {
	l := listing[route.Binding, api.Binding]{
		order: compareBindings,
		name:  func(b *route.Binding) string { return b.Key },
		view:  func(b *route.Binding, _ jsonview.Parts) api.Binding { return bindingOf(b) },
	}
	l.all = func(yield func(route.Binding) bool) {
		for _, v := range r.scope() {
			for b := range r.s.opt.Broker.ExplicitBindings(v, f) {
				if !yield(b) {
					return
				}
			}
		}
	}
	// An end that the path names would match every binding.
	if f.Source == nil {
		l.searchable = append(l.searchable, func(b *route.Binding) string { return b.Source })
	}
	if f.Dest == nil {
		l.searchable = append(l.searchable, func(b *route.Binding) string { return b.Dest })
	}
	return l.named("routing_key", false).respond(r)
}

// compareBindings is a total order, so that each binding is on exactly one page.
func compareBindings(a, b *route.Binding) int {
	c := cmp.Or(strings.Compare(a.VHost, b.VHost), broker.CompareBindings(a, b))
	if c != 0 {
		return c
	}
	x, y := bindingOf(a), bindingOf(b)
	return cmp.Or(strings.Compare(x.DestinationType, y.DestinationType), strings.Compare(x.PropertiesKey, y.PropertiesKey))
}

func listBindings(r *request) error { return r.bindings(broker.BindingFilter{}) }

// What does not exist has no bindings, which is no error in RabbitMQ either.

func listQueueBindings(r *request) error {
	name := r.vars["queue"]
	return r.bindings(broker.BindingFilter{Dest: &name})
}

func listBindingsFrom(r *request) error {
	name := exchangeSegment(r.vars["exchange"])
	return r.bindings(broker.BindingFilter{Source: &name})
}

func listBindingsTo(r *request) error {
	name := exchangeSegment(r.vars["exchange"])
	return r.bindings(broker.BindingFilter{Dest: &name, ToExchange: true})
}

// ends are the two ends that a path names.
func (r *request) ends() (f broker.BindingFilter, err error) {
	source, dest := exchangeSegment(r.vars["exchange"]), r.vars["destination"]
	switch r.vars["type"] {
	case "e":
		f.ToExchange = true
		dest = exchangeSegment(dest)
	case "q":
	default:
		return f, missing(ops.PathNotFound)
	}
	f.Source, f.Dest = &source, &dest
	return f, nil
}

func listBindingsBetween(r *request) error {
	f, err := r.ends()
	if err != nil {
		return err
	}
	return r.bindings(f)
}

// maxBindingBody is the largest body of a new binding, in bytes.
const maxBindingBody = 5000

func postBinding(r *request, input input[ops.NewBinding]) error {
	f, err := r.ends()
	if err != nil {
		return err
	}
	if len(r.PostBody()) > maxBindingBody {
		return badRequest("Exceeded HTTP request body size limit").as(ops.TooLarge)
	}
	in, err := input.decode()
	if err != nil {
		return err
	}
	key := in.RoutingKey
	if err := shortName("routing key", key); err != nil {
		return err
	}
	args := ops.Table(in.Arguments)
	return r.act(func(c *broker.Conn) error {
		var e *broker.Error
		if f.ToExchange {
			e = c.BindExchange(*f.Dest, *f.Source, key, args)
		} else {
			e = c.BindQueue(*f.Dest, *f.Source, key, args)
		}
		if e != nil {
			return refusal(e).ifMissing(r.missingEnd(*f.Source))
		}
		r.Response.Header.Set("Location", url.PathEscape(*f.Dest)+"/"+url.PathEscape(propertiesKey(key, args)))
		return r.done(true)
	})
}

// missingEnd says which end of a new binding is missing, given that one is.
func (r *request) missingEnd(source string) ops.Code {
	if _, exists := r.s.opt.Broker.Exchange(r.vars["vhost"], source); exists {
		return ops.DestinationNotFound
	}
	return ops.ExchangeNotFound
}

// bindingOf finds the binding of the path.
func (r *request) bindingOf() (*route.Binding, error) {
	f, err := r.ends()
	if err != nil {
		return nil, err
	}
	all := r.s.opt.Broker.Bindings(r.vars["vhost"], f)
	i := findBinding(all, r.vars["props"])
	if i < 0 {
		return nil, missing(ops.BindingNotFound)
	}
	return &all[i], nil
}

func getBinding(r *request) error {
	b, err := r.bindingOf()
	if err != nil {
		return err
	}
	return r.ok(bindingOf(b))
}

func deleteBinding(r *request) error {
	b, err := r.bindingOf()
	if err != nil {
		return err
	}
	return r.act(func(c *broker.Conn) error {
		var e *broker.Error
		if b.ToExchange {
			e = c.UnbindExchange(b.Dest, b.Source, b.Key, b.Args)
		} else {
			e = c.UnbindQueue(b.Dest, b.Source, b.Key, b.Args)
		}
		if e != nil {
			return refusal(e)
		}
		return r.done(false)
	})
}
