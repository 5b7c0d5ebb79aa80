package mgmt

import (
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/ops"
)

func sentAge(v any) ops.Raw[float64] { return ops.Raw[float64]{Value: v, Present: true} }

func TestFilterKeepsMilliseconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := must.Get(filterOf(&ops.MessageFilter{OlderThan: sentAge(json.Number("0.999")), NewerThan: sentAge("1.001")}))(t)
		if now := time.Now().UnixMilli(); f.Before != now-999 || f.After != now-1001 {
			t.Errorf("ages from %d to %d ms", now-f.Before, now-f.After)
		}
	})
}

func TestFilterRefusesInvalidConditions(t *testing.T) {
	for _, b := range []*ops.MessageFilter{
		{OlderThan: sentAge("NaN")}, {OlderThan: sentAge("Inf")}, {OlderThan: sentAge("")}, {OlderThan: sentAge([]any{})},
		{Headers: map[string]any{"k": []any{}}}, {Headers: map[string]any{"k": []any{[]any{"v"}}}},
	} {
		if _, err := filterOf(b); err == nil {
			t.Errorf("%v was accepted", b)
		}
	}
}
