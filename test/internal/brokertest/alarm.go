package brokertest

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
)

// ForceMemoryAlarm raises the memory alarm, or lets the limit decide again. A backlog cannot raise
// it in a broker with a data directory, because the backlog is paged.
func (b *Broker) ForceMemoryAlarm(t testing.TB, on bool) {
	t.Helper()
	call := func(method, path, body string) []byte {
		req, err := http.NewRequest(method, b.HTTPURL+"/api"+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		req.SetBasicAuth("guest", "guest")
		req.Close = true
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		if err != nil || resp.StatusCode >= 300 {
			t.Fatalf("%s %s: %s %s %v", method, path, resp.Status, text, err)
		}
		return text
	}
	var overview struct{ Node string }
	if err := json.Unmarshal(call("GET", "/overview", ""), &overview); err != nil {
		t.Fatal(err)
	}
	call("PUT", "/nodes/"+overview.Node+"/limits", fmt.Sprintf(`{"memory_alarm": %t}`, on))
}
