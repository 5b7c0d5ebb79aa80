package server

import (
	"slices"
	"testing"

	"github.com/firemq/firemq/internal/listeners"
)

func TestEveryListenerHasASettingAndSessions(t *testing.T) {
	ports := new(Server).protocols()
	same := func(p clientPort, l listeners.Listener) bool { return p.flag == "--"+l.Flag }
	if !slices.EqualFunc(ports, listeners.Clients, same) {
		t.Errorf("protocols returns %v, which differs from listeners.Clients", ports)
	}
	for _, l := range listeners.All {
		i := slices.IndexFunc(table, func(s Setting) bool { return s.Flag == l.Flag })
		if i < 0 {
			t.Errorf("--%s is no setting", l.Flag)
			continue
		}
		for _, port := range []string{table[i].Default, table[i].auto} {
			if !slices.Contains([]string{"", "off", auto, l.Port}, port) {
				t.Errorf("--%s has the port %s, and %s in the table of listeners", l.Flag, port, l.Port)
			}
		}
	}
}
