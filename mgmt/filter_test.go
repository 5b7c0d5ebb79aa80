package mgmt

import (
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/internal/must"
)

func TestFilterKeepsMilliseconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := must.Get(filterOf(body{"older_than": json.Number("0.999"), "newer_than": "1.001"}))(t)
		if now := time.Now().UnixMilli(); f.Before != now-999 || f.After != now-1001 {
			t.Errorf("ages from %d to %d ms", now-f.Before, now-f.After)
		}
	})
}

func TestFilterRefusesInvalidConditions(t *testing.T) {
	for _, b := range []body{
		{"older_than": "NaN"}, {"older_than": "Inf"}, {"older_than": ""}, {"older_than": []any{}},
		{"headers": map[string]any{"k": []any{}}}, {"headers": map[string]any{"k": []any{[]any{"v"}}}},
	} {
		if _, err := filterOf(b); err == nil {
			t.Errorf("%v was accepted", b)
		}
	}
}
