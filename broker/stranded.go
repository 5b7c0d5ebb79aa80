package broker

import (
	"github.com/firemq/firemq/broker/internal/forecast"
	"github.com/firemq/firemq/route"
)

// routeChange is a forecast.Change, together with the changes that affect links.
type routeChange struct {
	exchange   string            // is deleted
	queues     []string          // are deleted
	binding    *route.Binding    // is deleted
	alternates map[string]string // the new alternate exchanges, by exchange
	declares   bool              // the action can also add destinations

	// These select federation links and shovels.
	endsVHost        bool
	policies         *VHost      // has the new policies; nil if they stay
	parameters       []Parameter // are created or replaced
	deletedParameter Parameter
}

func (b *Broker) routesAfter(vhost string, c *routeChange) *forecast.Routes {
	return forecast.NewRoutes(forecastTopology{b, vhost}, forecast.Change{
		Exchange: c.exchange, Queues: c.queues, Binding: c.binding, Alternates: c.alternates, Declares: c.declares,
	})
}

// addStranded adds the other objects whose messages lose a destination. No lock is held.
func (r *Review) addStranded(b *Broker, vhost string, change routeChange) {
	if r == nil {
		return
	}
	f := forecast.New(b.opt.Now())
	o := b.newOutlook(f, vhost, &change)
	for _, e := range o.StrandedHolders() {
		r.Add(e)
	}
	if r.canStop() { // an outlook visits all queues of the vhost, and can wait for upstreams
		o.addTo(r)
		f.Report(r.Add)
	} else if change.exchange != "" && b.trash.enabled() {
		for _, e := range o.StrandedQueues() {
			r.Add(e)
		}
	}
}

// outlook extends a forecast.Outlook to federation links and shovels. No lock is held for its methods.
type outlook struct {
	*forecast.Outlook
	b      *Broker
	vhost  string
	change *routeChange
}

func (b *Broker) newOutlook(f *forecast.Forecast, vhost string, change *routeChange) *outlook {
	return &outlook{f.Outlook(b.routesAfter(vhost, change)), b, vhost, change}
}

// addTo adds the effects on queues to the forecast, which must have all others, and those on
// links to r.
func (o *outlook) addTo(r *Review) {
	o.AddEffects()
	o.addLinks(r)
	o.addShovels(r)
}
