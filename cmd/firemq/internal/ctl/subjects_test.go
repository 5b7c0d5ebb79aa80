package ctl

import (
	"strings"
	"testing"
)

func TestEachCommandHasOneSubject(t *testing.T) {
	listed := map[string]int{}
	for _, s := range subjects {
		for name := range strings.FieldsSeq(s.commands) {
			listed[name]++
		}
	}
	root := New(Process{})
	for _, c := range root.Commands() {
		if listed[c.Name()] != 1 {
			t.Errorf("%s is listed %d times in subjects.go, want once", c.Name(), listed[c.Name()])
		}
		delete(listed, c.Name())
	}
	for name := range listed {
		t.Errorf("subjects.go lists the unknown command %s", name)
	}
	help := root.UsageString()
	if !strings.Contains(help, "\nMQTT:\n  delete-retained ") || strings.Contains(help, "Additional Commands") {
		t.Errorf("the help is not grouped:\n%s", help)
	}
}
