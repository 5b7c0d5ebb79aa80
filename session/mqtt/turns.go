package mqtt

import (
	"github.com/tidwall/btree"

	wire "github.com/firemq/firemq/internal/frames/mqtt"
	"github.com/firemq/firemq/session/internal/endpoint"
)

// A request that names or resumes many subscriptions runs in steps, one per turn, so that the event
// loop serves other clients in between. The client's later packets wait for the last step.

// Costs of one subscription in units of the turn budget.
const (
	bindUnits          = 128 // to bind or unbind it, and to store its record
	checkUnits         = 16  // to check its permissions
	filterBytesPerUnit = 4   // every level is a node in two trees
)

const (
	checkBytes = 16 << 10 // of filters that are validated at once
	minFilters = 8        // per turn, so that an ordinary packet is never split
)

// step does a part of a request, until the turn's budget is spent.
type step func() (done bool, err error)

// inTurns repeats a step until it is done or fails, and then calls finish. Most requests need only the
// current turn.
func (s *client) inTurns(next step, finish func() error) error {
	done, err := next()
	s.unfinished = !done
	switch {
	case err != nil:
		return err
	case done:
		return finish()
	}
	again := func() error { return s.inTurns(next, finish) }
	if s.accepted {
		s.RunLater(again)
	} else { // packets cannot be parsed, and so not deferred, before the CONNECT has ended
		s.Suspend()
		s.Unsuspend(again)
	}
	return nil
}

func (s *client) chargeFilter(units int, filter string) {
	s.Conn.Charge(units + len(filter)/filterBytesPerUnit)
}

// eachSubscription returns a step that visits subscriptions, at a cost of units for each.
func (s *client) eachSubscription(all *btree.Map[string, *subscription], units int, visit func(*subscription) error) step {
	position := ""
	return func() (done bool, err error) {
		done = true
		all.Ascend(position, func(filter string, sub *subscription) bool {
			if s.Conn.Spent() {
				position = filter
				done = false
				return false
			}
			s.chargeFilter(units, filter)
			err = visit(sub)
			return err == nil
		})
		return done, err
	}
}

// eachFilter validates all filters of a packet, calls visit for each, and then calls finish. That may
// take several turns. visit charges the turn's budget.
func (s *client) eachFilter(request *wire.Subscribe, visit func(string, wire.SubscribeOptions) error, finish func() error) error {
	valid := false
	work := func() (err error) {
		for !valid {
			valid, err = request.Check(s.version, checkBytes)
			if err != nil {
				return err
			}
			if !valid {
				s.Conn.Charge(checkBytes / filterBytesPerUnit)
				if s.Conn.Spent() {
					return nil
				}
			}
		}
		visited := 0
		for filter, options := range request.Filters() {
			err = visit(filter, options)
			visited++
			if err != nil || visited >= minFilters && s.Conn.Spent() {
				break
			}
		}
		return err
	}
	var held int64 // bytes of the filters that outlive the packet
	next := func() (done bool, err error) {
		err = work()
		if err == nil && request.More() && held == 0 {
			held = int64(request.Detach())
			err = endpoint.Err(s.Hold(held))
		}
		return !request.More(), err
	}
	return s.inTurns(next, func() error {
		if held > 0 {
			s.Hold(-held)
		}
		return finish()
	})
}
