package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/firemq/firemq/server"
)

// damageBody corrupts the first intact message body in a directory made by filled.
func damageBody(t *testing.T, dir string) {
	t.Helper()
	name := filepath.Join(dir, "journal", "0000000001.seg")
	p, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	p[bytes.Index(p, []byte("0123456789"))] ^= 1
	if err := os.WriteFile(name, p, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestRepairReportsDamage(t *testing.T) {
	dir := filled(t)
	damageBody(t, dir)
	r := runWith(t.Context(), nil, "", "repair", "--data", dir)
	if r.status != exitOK || !strings.Contains(r.out, "DAMAGE "+dir) || !strings.Contains(r.out, "cannot recover") {
		t.Errorf("%+v", r)
	}
}

func TestAcknowledgedLossStaysCleared(t *testing.T) {
	dir := filled(t)
	for i, newDamage := range []bool{true, false, true, false} {
		if newDamage {
			damageBody(t, dir)
		}
		os.Remove(filepath.Join(dir, "journal", "checkpoint")) // replay every record
		s, err := server.Start(t.Context(), server.Options{Data: dir})
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Shutdown(t.Context()); err != nil {
			t.Fatal(err)
		}
		if reported := os.Remove(filepath.Join(dir, "losses.json")) == nil; reported != newDamage {
			t.Errorf("start %d: loss reported: %t, want %t", i, reported, newDamage)
		}
	}
}
