package private

import (
	"testing"
	"unsafe"
)

type counter struct {
	Has[counter, counterView]
	n int
}

type counterView struct{ It *counter }

func (v counterView) Add() { v.It.n++ }

func TestViewCostsNoMemory(t *testing.T) {
	if size := unsafe.Sizeof(counter{}); size != unsafe.Sizeof(0) {
		t.Errorf("the struct has %d bytes", size)
	}
	allocations := testing.AllocsPerRun(10, func() {
		var c counter
		Of(&c).Add()
		if c.n != 1 {
			t.Errorf("the view has counted to %d", c.n)
		}
	})
	if allocations != 0 {
		t.Errorf("%v allocations", allocations)
	}
}

func TestAs(t *testing.T) {
	type adder interface{ Add() }
	c := new(counter)
	view, ok := As[adder](c)
	if !ok {
		t.Fatal("the view is no adder")
	}
	view.Add()
	if c.n != 1 {
		t.Errorf("the view has counted to %d", c.n)
	}
	if _, ok := As[error](c); ok {
		t.Error("the view is an error")
	}
	for _, other := range []any{nil, 1, struct{ *counter }{c}} {
		if _, ok := As[adder](other); ok {
			t.Errorf("%T has a view", other)
		}
	}
}
