package main

import (
	"os"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/queuekey"
)

func TestModuleIsCurrent(t *testing.T) {
	stored, err := os.ReadFile("../../../mgmt/ui/queuekeys.js")
	if err != nil {
		t.Fatal(err)
	}
	if string(stored) != module() {
		t.Error("mgmt/ui/queuekeys.js is out of date; run go generate ./internal/queuekey")
	}
}

func TestManualIsCurrent(t *testing.T) {
	stored := string(must.Get(os.ReadFile("../../../docs/policies.md"))(t))
	if stored != must.Get(withPolicyKeys(stored))(t) {
		t.Error("docs/policies.md is out of date; run go generate ./internal/queuekey")
	}
}

func TestManualListsEveryPolicyKeyWithAnEffect(t *testing.T) {
	page := must.Get(withPolicyKeys(beginKeys + endKeys))(t)
	for _, k := range queuekey.All {
		listed := strings.Contains(page, "\n| `"+k.Name+"` |")
		if want := k.InPolicy(false) && k.Ignored == ""; listed != want {
			t.Errorf("%s: listed is %t, want %t", k.Name, listed, want)
		}
	}
}

func TestPageWithoutMarksIsRefused(t *testing.T) {
	for _, page := range []string{"", beginKeys, endKeys, endKeys + beginKeys} {
		if _, err := withPolicyKeys(page); err == nil {
			t.Errorf("the page %q is accepted", page)
		}
	}
}
