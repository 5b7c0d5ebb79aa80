package quota

import (
	"log/slog"
	"testing"
	"time"
)

func rateLimited(name string) *Owner {
	o := NewOwner(name, slog.New(slog.DiscardHandler))
	o.Configure(map[string]int{MaxRate: 1}, nil)
	return o
}

func clientOf(vhost, user *Owner) *Client {
	c := new(Client)
	c.Open(nil, vhost, user, false)
	return c
}

// throttledBy returns a client that has waited for a rate of one of its owners.
func throttledBy(cause, vhost, user *Owner) *Client {
	c := clientOf(vhost, user)
	c.delayedBy = cause
	return c
}

func TestClosedConnectionsSlowAndThenStopLogins(t *testing.T) {
	vhost, user := rateLimited("vhost"), NewOwner("user", nil)
	c, now := throttledBy(vhost, vhost, user), int64(time.Hour)
	var all []*Drain
	loginsPerSecond := func(closed int) (n int) {
		for len(all) < closed {
			d := c.NewDrain(1000)
			all = append(all, d)
			if fits := d.Update(DrainState{Closed: true}); fits != (len(all) <= maxDrains) {
				t.Fatalf("connection %d fits: %v", len(all), fits)
			}
		}
		for range 10 {
			now += int64(time.Second / 10)
			if c.MayLogIn(now) {
				n++
			}
		}
		return n
	}
	got := [...]int{loginsPerSecond(slowDrains - 1), loginsPerSecond(slowDrains), loginsPerSecond(stopDrains), loginsPerSecond(maxDrains + 1)}
	if got != [...]int{10, 1, 0, 0} {
		t.Errorf("logins per second: %v", got)
	}
	if !clientOf(NewOwner("other", nil), user).MayLogIn(now) {
		t.Error("the user waits in another vhost")
	}
	for _, d := range all {
		d.Release()
	}
	if n := loginsPerSecond(0); n != 10 {
		t.Errorf("%d logins per second after all connections have drained", n)
	}
}

func TestKeptInputIsBounded(t *testing.T) {
	vhost, user := rateLimited("vhost"), rateLimited("user")
	c := throttledBy(user, vhost, user)
	first, second := c.NewDrain(1000), c.NewDrain(1000)
	closed := func(size int) DrainState { return DrainState{Bytes: size, Closed: true} }
	if !first.Update(DrainState{Bytes: 240}) || first.Update(DrainState{Bytes: 250}) {
		t.Error("an open connection must stop at half of the room")
	}
	if !second.Update(DrainState{Bytes: 120}) || second.Update(DrainState{Bytes: 125}) || !c.MayLogIn(0) {
		t.Error("the next one must get half of the rest, and slow no login")
	}
	if !first.Update(closed(400)) || !second.Update(closed(200)) || c.MayLogIn(0) {
		t.Error("closed connections above half the bound must continue, and stop logins")
	}
	if !clientOf(vhost, NewOwner("other", nil)).MayLogIn(0) {
		t.Error("a user's rate slows another user")
	}
	third := c.NewDrain(1000)
	if third.Update(DrainState{Bytes: 300}) {
		t.Error("reading ahead must stop before it fills the bound of closed connections")
	}
	third.Release()
	if second.Update(closed(700)) || !first.Update(closed(399)) {
		t.Error("only the connection that exceeds the bound must fail")
	}
}

func TestDrainFollowsTheCauseOfItsWait(t *testing.T) {
	vhost, user := rateLimited("vhost"), rateLimited("user")
	c := throttledBy(user, vhost, user)
	d, state := c.NewDrain(1000), DrainState{Bytes: 600, Closed: true}
	if !d.Update(state) || c.MayLogIn(0) {
		t.Error("a wait for a rate must stop logins")
	}
	c.blockedBy.Store(new(Space))
	if !d.Update(state) || !c.MayLogIn(0) || user.drains.closed != (drainSum{}) {
		t.Error("a wait for space must stop no login, and not count against the user")
	}
	if c.NewDrain(1000).Update(state) {
		t.Error("a wait for space must stay bounded")
	}
}
