package broker

import (
	"slices"
	"testing"
)

// Clients of a Unix socket all have the same name.
func TestConnectionsWithOneNameAreAllListed(t *testing.T) {
	b := memoryBroker(t, Options{})
	user, _ := b.Users().User("guest")
	connect := func(name string, channel uint16) *Conn {
		c, e := b.Connect(UserOf(user), new(silent), &ConnInfo{Name: name, VHost: "/"})
		if e != nil {
			t.Fatal(e)
		}
		t.Cleanup(c.Close)
		c.Open(channel, nil)
		return c
	}
	connect("b", 1)
	first := connect("a", 1)
	connect("a", 2)
	first.Close()
	connect("a", 3)
	var names []string
	for _, c := range b.Connections() {
		names = append(names, c.Name)
	}
	if !slices.Equal(names, []string{"a", "a", "b"}) {
		t.Errorf("listed %q", names)
	}
	for number, want := range map[uint16]bool{1: false, 2: true, 3: true} {
		_, found := b.FindChannel("a", number)
		if found != want {
			t.Errorf("channel %d found: %t", number, found)
		}
	}
}
