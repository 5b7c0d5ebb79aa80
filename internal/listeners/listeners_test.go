package listeners

import (
	"os"
	"testing"

	"github.com/firemq/firemq/internal/leak"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

func TestNamesAndPortsAreUnique(t *testing.T) {
	ports := map[string]bool{}
	for _, l := range All {
		for _, name := range append([]string{l.Flag, l.Protocol}, l.Aliases...) {
			if got := Named(name).Flag; got != l.Flag {
				t.Errorf("%s names --%s, want --%s", name, got, l.Flag)
			}
		}
		if l.Port == "" || ports[l.Port] {
			t.Errorf("--%s has no port of its own: %q", l.Flag, l.Port)
		}
		ports[l.Port] = true
	}
}
