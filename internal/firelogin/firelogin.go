// Package firelogin negotiates the capabilities scram and zstd for clients of the FireMQ protocol.
package firelogin

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"errors"
	"strings"

	"github.com/firemq/firemq/frames/fmq1"
	"github.com/firemq/firemq/internal/scram"
)

// Options are the URL parameters auth and compression. Empty values select the defaults.
type Options struct{ Auth, Compression string }

// Validate does not quote a value, which may be part of a password that lacks percent-encoding.
func (o Options) Validate() error {
	switch o.Auth {
	case "", "plain", "scram", fmq1.MechSCRAMSHA256, fmq1.MechSCRAMSHA512:
	default:
		return errors.New("auth must be plain, scram, scram-sha-256 or scram-sha-512")
	}
	if o.Compression != "" && o.Compression != "none" && !o.Zstd() {
		return errors.New("compression must be none or zstd")
	}
	return nil
}

// SCRAM reports whether the password must not be sent.
func (o Options) SCRAM() bool { return strings.HasPrefix(o.Auth, "scram") }

// Zstd reports whether the client asks for compression.
func (o Options) Zstd() bool { return o.Compression == fmq1.CapZstd }

// Login is the client's state until the welcome.
type Login struct {
	scram  *scram.Client // nil for other mechanisms
	proved bool          // the challenge is answered
}

// Begin applies valid options to a hello that has the user and password.
func (o Options) Begin(hello *fmq1.Hello) *Login {
	if o.Zstd() {
		hello.Caps = append(hello.Caps, fmq1.CapZstd)
	}
	if !o.SCRAM() {
		return &Login{}
	}
	mechanism, hash := fmq1.MechSCRAMSHA256, sha256.New
	if o.Auth == fmq1.MechSCRAMSHA512 {
		mechanism, hash = o.Auth, sha512.New
	}
	client, first := scram.Begin(hash, hello.Auth.User, hello.Auth.Pass, rand.Text())
	hello.Auth = fmq1.Auth{Mech: mechanism, Data: string(first)}
	hello.Caps = append(hello.Caps, fmq1.CapSCRAM)
	return &Login{scram: client}
}

// ErrUnverified is the error of Respond and Verify.
var ErrUnverified = errors.New("the broker failed SCRAM verification; check that the address belongs to your broker")

// Respond returns the frame that answers the server's auth frame.
func (l *Login) Respond(f fmq1.Frame) ([]byte, error) {
	var step fmq1.AuthStep
	if l.scram == nil || l.proved || fmq1.Decode(f.Header, &step) != nil {
		return nil, ErrUnverified
	}
	_, proof, err := l.scram.Respond([]byte(step.Data))
	if err != nil {
		return nil, ErrUnverified
	}
	l.proved = true
	return fmq1.Append(nil, fmq1.OpAuth, &fmq1.AuthStep{Data: string(proof)}), nil
}

// Verify checks that the server of a SCRAM login knows the user's credential.
func (l *Login) Verify(w *fmq1.Welcome) error {
	if l.scram == nil {
		return nil
	}
	if done, _, err := l.scram.Respond([]byte(w.Auth)); !done || err != nil {
		return ErrUnverified
	}
	return nil
}
