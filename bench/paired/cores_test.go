//go:build linux

package main

import (
	"fmt"
	"testing"

	"golang.org/x/sys/unix"
)

func TestSplitCores(t *testing.T) {
	for _, c := range []struct {
		allowed []int
		want    string // the broker's cores, the clients' cores, and whether they share
	}{
		{[]int{3}, "[{[3] [3] true}]"},
		{[]int{0, 1}, "[{[0] [1] false} {[0 1] [0 1] true}]"},
		{[]int{2, 5, 70}, "[{[2] [5 70] false} {[2 5] [70] false} {[2 5 70] [2 5 70] true}]"},
		{[]int{0, 1, 2, 3}, "[{[0] [1 2 3] false} {[0 1] [2 3] false} {[0 1 2 3] [0 1 2 3] true}]"},
		{[]int{0, 1, 2, 3, 4, 5},
			"[{[0] [1 2 3 4 5] false} {[0 1] [2 3 4 5] false} {[0 1 2 3] [4 5] false} {[0 1 2 3 4 5] [0 1 2 3 4 5] true}]"},
	} {
		var allowed unix.CPUSet
		for _, core := range c.allowed {
			allowed.Set(core)
		}
		if got := fmt.Sprint(splitCores(&allowed)); got != c.want {
			t.Errorf("cores %v: got %s, want %s", c.allowed, got, c.want)
		}
	}
}
