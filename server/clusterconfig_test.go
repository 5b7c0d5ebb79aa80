package server

import (
	"maps"
	"strings"
	"testing"
)

const testSecret = "testdata/cluster-secret"

// clusterCompanions returns valid cluster flags without the given one.
func clusterCompanions(flag string) map[string]string {
	flags := map[string]string{
		"node-name": "a", "cluster-listen": "25673", "cluster-peers": "a=h:1,firemq-0=h:2",
		"cluster-secret-file": testSecret, "ephemeral": "false",
	}
	if flag == "cluster-service" || flag == "cluster-size" || flag == "cluster-first-ordinal" {
		delete(flags, "cluster-peers")
		maps.Copy(flags, map[string]string{"node-name": "mq-1", "cluster-service": "peers", "cluster-size": "3"})
	}
	delete(flags, flag)
	return flags
}

func TestInvalidClusterSettings(t *testing.T) {
	for _, c := range []struct{ flag, value, want string }{
		{"node-name", "", "also set --node-name"},
		{"cluster-listen", "off", "also set --cluster-listen"},
		{"cluster-peers", "", "also set --cluster-peers"},
		{"cluster-secret-file", "", "also set --cluster-secret-file"},
		{"cluster-secret-file", "testdata/missing", "cannot use cluster secret file"},
		{"cluster-listen", "5672", "conflicts with another listener"},
		{"node-name", "z", "does not list this node"},
		{"ephemeral", "true", "must fsync"},
		{"fsync", "false", "must fsync"},
	} {
		flags := clusterCompanions("")
		maps.Copy(flags, map[string]string{c.flag: c.value})
		if _, err := Resolve(Sources{Flags: flags}); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("--%s=%s: got %v, want %q", c.flag, c.value, err, c.want)
		}
	}
}
