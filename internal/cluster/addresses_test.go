package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

func TestAddressBookOutlastsSlowAndFailingDNS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		errDown := errors.New("no server")
		answers := make(chan string, 1)
		b := newAddressBook(t.Context())
		b.resolve = func(context.Context, string, string) ([]netip.Addr, error) {
			answer := <-answers
			if answer == "" {
				return nil, errDown
			}
			return []netip.Addr{netip.MustParseAddr(answer)}, nil
		}
		expect := func(want string, wantErr error, wait time.Duration) {
			t.Helper()
			began := time.Now()
			got, err := b.lookup(t.Context(), "mq")
			if took := time.Since(began); fmt.Sprint(got) != want || !errors.Is(err, wantErr) || took != wait {
				t.Errorf("got %v and %v after %v, want %s and %v after %v", got, err, took, want, wantErr, wait)
			}
		}
		expect("[]", errLookupPending, dialTimeout)
		answers <- "192.0.2.1" // the query has outlived the dial
		synctest.Wait()
		expect("[192.0.2.1]", errLookupPending, lookupGrace)
		answers <- ""
		synctest.Wait()

		b.noteCaller("mq:25672", netip.MustParseAddr("192.0.2.2"))
		answers <- ""
		expect("[192.0.2.1 192.0.2.2]", errDown, 0)
		answers <- "192.0.2.3"
		expect("[192.0.2.3]", nil, 0)
		if got := b.slowestAnswer(); got != dialTimeout {
			t.Errorf("the slowest answer took %v", got)
		}
	})
}
