package backends_test

import (
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/firemq/firemq/internal/must"
)

func TestWaitForBackendIsNotTheClientsTime(t *testing.T) {
	t.Parallel()
	service := startService(t, nil)
	s := start(t, service.flags(flags{"handshake-timeout": "3s", "auth-http-timeout": "1m"}))
	var requests atomic.Int32
	release := make(chan struct{})
	service.intercept(func(http.ResponseWriter, *http.Request) bool {
		requests.Add(1)
		<-release
		return false
	})
	var login sync.WaitGroup
	login.Go(func() { want(t, "login", s.amqp("web", "/", nothing), ok) })
	must.Eventually(t, "the backend is asked", func() bool { return requests.Load() > 0 })

	// When this later connection has timed out, the login has lasted longer than the timeout.
	silent := must.Get(net.Dial("tcp", s.node["amqp"]))(t)
	defer silent.Close()
	io.Copy(io.Discard, silent)
	close(release)
	login.Wait()
}

func TestHungBackendDoesNotKeepStoredUsersOut(t *testing.T) {
	t.Parallel()
	service := startService(t, nil)
	s := start(t, service.flags(flags{"auth-http-timeout": "1s", "auth-http-connections": "2", "login-throttle": "false"}))
	var requests atomic.Int32
	service.intercept(func(_ http.ResponseWriter, r *http.Request) bool {
		requests.Add(1)
		<-r.Context().Done()
		return true
	})
	var all sync.WaitGroup
	for range 500 {
		all.Go(func() { want(t, "login", s.amqp("web", "/", nothing), noLogin) })
	}
	must.Eventually(t, "the backend is asked", func() bool { return requests.Load() >= 2 })
	want(t, "stored user", s.amqp("guest", "/", declare("q")), ok)
	all.Wait()
}
