package mqtt

import "github.com/tidwall/btree"

// A request that names or resumes many subscriptions runs in steps, one per turn, so that the event
// loop serves other clients in between. The client's later packets wait for the last step.

// Costs of one subscription in units of the turn budget.
const (
	bindUnits          = 128 // to bind or unbind it, and to store its record
	checkUnits         = 16  // to check its permissions
	filterBytesPerUnit = 4   // every level is a node in two trees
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
