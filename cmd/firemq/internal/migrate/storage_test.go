package migrate

import (
	"strings"
	"testing"
)

func TestDestinationWithoutAStorageReportIsRefused(t *testing.T) {
	err := new(migration).judge(t.Context(), &migratedQueue{durable: true})
	if !isRefusal(err) || !strings.Contains(err.Error(), "upgrade it") {
		t.Errorf("got %v, want a refusal that advises an upgrade", err)
	}
}
