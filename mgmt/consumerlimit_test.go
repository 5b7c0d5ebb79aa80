package mgmt_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/must"
)

func TestOnlyTheConsumerLimitNeedsItsFormat(t *testing.T) {
	for _, test := range []struct {
		request, body string
		status        int
		raises        bool
	}{
		{"PUT /vhost-limits/%2F/max-consumers", `{"value":5}`, 204, true},
		{"PUT /parameters/vhost-limits/%2F/limits", `{"value":{"max-consumers":5}}`, 201, true},
		{"POST /definitions", `{"vhosts":[{"name":"v","limits":{"max-consumers":5}}]}`, 204, true},
		{"POST /check-definitions/%2F", `{"limits":{"max-consumers":5}}`, 200, false},
		{"PUT /user-limits/guest/max-consumers", `{"value":5}`, 400, false},
		{"PUT /vhost-limits/%2F/max-bytes", `{"value":5}`, 204, false},
	} {
		dir := t.TempDir()
		startOn(t, dir).responds(test.request, test.body, test.status)
		marker := string(must.Get(os.ReadFile(filepath.Join(dir, "node.json")))(t))
		if strings.Contains(marker, fmt.Sprint(dataformat.ConsumerLimit)) != test.raises {
			t.Errorf("%s: node.json is %s", test.request, marker)
		}
	}
}
