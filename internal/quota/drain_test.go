package quota

import (
	"testing"
	"time"
)

func rateLimited(name string) *Owner {
	o := NewOwner(name, nil)
	o.Configure(map[string]int{MaxRate: 1}, nil)
	return o
}

func clientOf(vhost, user *Owner) *Client {
	c := new(Client)
	c.Open(nil, vhost, user, false)
	return c
}

func TestClosedConnectionsSlowAndThenStopLogins(t *testing.T) {
	vhost, user := rateLimited("vhost"), NewOwner("user", nil)
	c, now := clientOf(vhost, user), int64(time.Hour)
	var all []*Drain
	loginsPerSecond := func(closed int) (n int) {
		for len(all) < closed {
			d := c.NewDrain(1000, false)
			all = append(all, d)
			if fits := d.Close(true); fits != (len(all) <= maxDrains) {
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
	vhost := rateLimited("vhost")
	c := clientOf(vhost, rateLimited("user"))
	first, second := c.NewDrain(1000, false), c.NewDrain(1000, false)
	if !first.Hold(400) || second.Hold(200) || !c.MayLogIn(0) {
		t.Error("open connections must stop at half the bound, and slow no login")
	}
	if !first.Close(true) || !second.Close(true) || c.MayLogIn(0) {
		t.Error("closed connections above half the bound must continue, and stop logins")
	}
	if !clientOf(vhost, NewOwner("other", nil)).MayLogIn(0) {
		t.Error("a user's rate slows another user")
	}
	if second.Hold(601) || !first.Hold(399) {
		t.Error("only the connection that exceeds the bound must fail")
	}
}
