package broker

import (
	"slices"

	"github.com/firemq/firemq/broker/internal/inventory"
)

// routeChange is the part of an action that can leave held messages without a destination.
type routeChange struct {
	exchange   string            // is deleted
	queues     []string          // are deleted
	alternates map[string]string // the new alternate exchanges, by exchange
}

// addStranded adds the other exchanges whose held messages lose a destination. No lock is held.
func (r *Review) addStranded(b *Broker, vhost string, change routeChange) {
	if r == nil {
		return
	}
	for _, q := range b.holders(vhost) {
		if e, affected := change.effectOn(q); affected {
			r.Add(e)
		}
	}
}

func (c *routeChange) effectOn(holder *Queue) (e Effect, affected bool) {
	held := holder.Contents()
	e.Object = held.Object
	n := held.Messages.Total()
	if n == 0 || held.Name == c.exchange {
		return e, false
	}
	cut, remaining := c.follow(holder.b, held.VHost, held.Name)
	if cut && len(remaining) > 0 {
		e.AtRisk = n
		e.Note("It holds %s, and drops each one that matches no remaining binding when it is due.", inventory.Messages(n))
	} else if cut {
		e.Lost = held.Messages
		e.Note("They are dropped when they are due, unless another queue is bound to it.")
	}
	return e, cut
}

// follow walks all routes from an exchange, whatever their keys. It reports whether the change cuts
// one, and returns the queues at which the others end.
func (c *routeChange) follow(b *Broker, vhost, exchange string) (cut bool, remaining map[string]bool) {
	remaining = map[string]bool{}
	seen := map[string]bool{"": true} // no alternate exchange
	for pending := []string{exchange}; len(pending) > 0; pending = pending[1:] {
		name := pending[0]
		if seen[name] {
			continue
		}
		seen[name] = true
		if name == c.exchange {
			cut = true
			continue
		}
		kept := 0
		for binding := range b.ExplicitBindings(vhost, BindingFilter{Source: &name}) {
			switch {
			case binding.ToExchange && binding.Dest == c.exchange, !binding.ToExchange && slices.Contains(c.queues, binding.Dest):
				cut = true
				continue
			case binding.ToExchange:
				pending = append(pending, binding.Dest)
			default:
				remaining[binding.Dest] = true
			}
			kept++
		}
		x, _ := b.Exchange(vhost, name)
		switch alternate, changes := c.alternates[name]; {
		case changes:
			cut = cut || x.Alternate != ""
			pending = append(pending, alternate)
		case !x.AutoDelete || kept > 0: // otherwise it goes with its last binding
			pending = append(pending, x.Alternate)
		}
	}
	return cut, remaining
}
