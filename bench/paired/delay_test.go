//go:build linux

package main

import (
	"bytes"
	"crypto/rand"
	"io"
	"net"
	"testing"
)

// Each write is one read of the proxy, so the data exceeds what the proxy holds.
func TestForwardKeepsTheDataAndPassesTheClose(t *testing.T) {
	sender, src := net.Pipe()
	dst, receiver := net.Pipe()
	sent := make([]byte, 4*maxHeld)
	rand.Read(sent)
	go forward(dst, src, defaultRoundTrip/2)
	go func() {
		defer sender.Close()
		for i := range sent {
			sender.Write(sent[i : i+1])
		}
	}()
	if got, err := io.ReadAll(receiver); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("received %d of %d bytes: %v", len(got), len(sent), err)
	}
}
