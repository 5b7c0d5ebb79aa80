package harness

import (
	"crypto/rand"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// FireMQ describes a FireMQ node.
type FireMQ struct {
	Listeners map[string]string // addresses by flag
	Data      string            // "" for an ephemeral broker
	Flags     []string
}

// Args returns the arguments of the executable.
func (f FireMQ) Args() []string {
	listeners := map[string]string{}
	// A certificate would open these two on their usual ports, and on all interfaces.
	if slices.ContainsFunc(f.Flags, func(flag string) bool { return strings.HasPrefix(flag, "--tls-cert") }) {
		listeners = map[string]string{"amqps": "off", "fires": "off"}
	}
	maps.Copy(listeners, f.Listeners)
	storage := []string{"--data", f.Data}
	if f.Data == "" {
		storage = []string{"--ephemeral"}
	}
	return slices.Concat(Flags(listeners), storage, f.Flags)
}

// Flags turns settings into arguments.
func Flags(settings map[string]string) (args []string) {
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		args = append(args, "--"+name, settings[name])
	}
	return args
}

// Member is a node of a FireMQ cluster.
type Member struct {
	Name   string
	Listen string
	Dial   string // the address that the other nodes use, which can be that of a proxy
}

// ClusterSettings writes a secret into dir, and returns the settings of each member by flag.
func ClusterSettings(dir string, members []Member) (settings []map[string]string, _ error) {
	secret := filepath.Join(dir, "secret")
	var peers []string
	for _, m := range members {
		peers = append(peers, m.Name+"="+m.Dial)
	}
	for _, m := range members {
		settings = append(settings, map[string]string{
			"node-name": m.Name, "cluster-listen": m.Listen, "cluster-peers": strings.Join(peers, ","), "cluster-secret-file": secret,
		})
	}
	return settings, os.WriteFile(secret, []byte(rand.Text()+rand.Text()), 0o600)
}
