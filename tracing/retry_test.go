package tracing

import (
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestRetryAfterIsNeverShortened(t *testing.T) {
	for header, want := range map[string][]time.Duration{"50": {0, 50 * time.Second}, "120": {0}, "86400": {0}} {
		synctest.Test(t, func(t *testing.T) {
			c := newClient(Options{Endpoint: "http://collector.invalid"})
			defer c.cancel()
			start := time.Now()
			var got []time.Duration
			c.http.Transport = roundTripFunc(func(*http.Request) (*http.Response, error) {
				got = append(got, time.Since(start))
				return &http.Response{StatusCode: 429, Header: http.Header{"Retry-After": {header}}, Body: http.NoBody}, nil
			})
			if dropped := c.send(nil, 1); dropped != 1 || !slices.Equal(got, want) {
				t.Errorf("Retry-After %s: requests at %v, want %v; %d dropped", header, got, want, dropped)
			}
		})
	}
}
