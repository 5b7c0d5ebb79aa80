package main

import (
	"os"
	"testing"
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
