package brokertest

import (
	"net/http"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
)

// The broker follows an offset from its start, and later steps in both directions.
func TestInteropClock(t *testing.T) {
	clock := NewClock(t)
	clock.Set(48 * time.Hour)
	b := clock.Start(t, Options{})
	defer http.DefaultClient.CloseIdleConnections()
	shows := func(offset time.Duration) {
		t.Helper()
		must.Eventually(t, "the Date header is off by "+offset.String(), func() bool {
			response, err := http.Head(b.HTTPURL)
			if err != nil {
				t.Fatal(err)
			}
			date, err := http.ParseTime(response.Header.Get("Date"))
			if err != nil {
				t.Fatal(err)
			}
			return time.Until(date).Round(time.Hour) == offset
		})
	}
	shows(48 * time.Hour)
	clock.Set(-5 * time.Hour)
	shows(-5 * time.Hour)
}
