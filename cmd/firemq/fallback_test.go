package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

// While FireMQ is stopped, its usual port may belong to RabbitMQ on the same host.
func TestCommandsDoNotFallBackToAnotherBroker(t *testing.T) {
	var apiRequests atomic.Int32
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, "/api/") {
			http.NotFound(w, r)
			return
		}
		apiRequests.Add(1)
		w.Write([]byte(`{"product_name": "RabbitMQ", "listeners": [{"protocol": "amqp", "port": 5672, "socket_opts": []}]}`))
	}))
	defer other.Close()
	defer http.DefaultClient.CloseIdleConnections()
	env := map[string]string{"FIREMQ_DATA": t.TempDir(), "FIREMQ_HTTP": other.Listener.Addr().String()}
	for _, line := range []string{"ctl add-vhost v", "ctl overview", "cluster remove a", "rabbitmqctl add_vhost v"} {
		got := runWith(t.Context(), env, "", strings.Fields(line)...)
		if got.status == 0 || !strings.Contains(got.err, "is another server, such as RabbitMQ") {
			t.Errorf("%s: %+v", line, got)
		}
	}
	if n := apiRequests.Load(); n > 0 {
		t.Errorf("the other broker received %d requests", n)
	}
	env["FIREMQ_HTTP_URL"] = other.URL
	got := runWith(t.Context(), env, "", "ctl", "overview")
	if got.status != 0 || !strings.Contains(got.out, "port 5672") {
		t.Errorf("with an explicit URL: %+v", got)
	}
}
