package broker

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// modelLedger is the clients' account of their messages, and the history that a failure prints. A body
// identifies a message. The ledger ignores messages with an empty body.
type modelLedger struct {
	tb      testing.TB
	history []string
	claims  map[string]messageClaim
}

// messageClaim is what the clients may expect of a message. The broker must not have one without a claim.
type messageClaim uint8

const (
	claimPossible messageClaim = iota + 1 // unconfirmed, or a crash may have undone its ack
	claimRequired                         // confirmed, or seen in the broker
	claimSettled                          // acknowledged since the last reconcile
)

func newModelLedger(tb testing.TB) *modelLedger {
	return &modelLedger{tb: tb, claims: map[string]messageClaim{}}
}

func (l *modelLedger) log(format string, args ...any) {
	l.history = append(l.history, fmt.Sprintf(format, args...))
}

func (l *modelLedger) require(ok bool, format string, args ...any) {
	l.tb.Helper()
	if !ok {
		l.tb.Fatalf("%s\n%s", fmt.Sprintf(format, args...), strings.Join(l.history, "\n"))
	}
}

// noteCrash allows the recent acks to be lost.
func (l *modelLedger) noteCrash() {
	for body, claim := range l.claims {
		if claim == claimSettled {
			l.claims[body] = claimPossible
		}
	}
}

// reconcile takes all messages of the queues and the trash, when nothing waits for the disk. It returns
// the required ones that are missing, and forgets them.
func (l *modelLedger) reconcile(found []string) (missing []string) {
	l.tb.Helper()
	present := map[string]bool{}
	for _, body := range found {
		if body == "" {
			continue
		}
		claim := l.claims[body]
		l.require(claim == claimPossible || claim == claimRequired, "%s was refused, rolled back or removed, but the broker has it", body)
		l.require(!present[body], "the broker has %s twice", body)
		present[body] = true
		l.claims[body] = claimRequired
	}
	for _, body := range slices.Sorted(maps.Keys(l.claims)) {
		claim := l.claims[body]
		if claim == claimRequired && !present[body] {
			missing = append(missing, body)
		}
		if claim != claimPossible && !present[body] {
			delete(l.claims, body)
		}
	}
	return missing
}

// requireAll is reconcile for a broker whose trash evicts nothing.
func (l *modelLedger) requireAll(found []string) {
	l.tb.Helper()
	missing := l.reconcile(found)
	l.require(missing == nil, "the confirmed messages %v are lost", missing)
}
