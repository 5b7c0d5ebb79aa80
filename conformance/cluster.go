package conformance

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/firemq/firemq/internal/ports"
)

// entryNode is the node that scenarios connect to.
const entryNode = "a"

// startCluster starts b as a follower of a three-node cluster.
func (b *broker) startCluster() error {
	free, err := ports.Free(3)
	if err != nil {
		return err
	}
	secret := filepath.Join(b.folder, "secret")
	if err := os.WriteFile(secret, []byte(rand.Text()+rand.Text()), 0o600); err != nil {
		return err
	}
	second, third := *b, *b
	b.peers = []*broker{&second, &third}
	for i, n := range []*broker{b, &second, &third} {
		name := []string{entryNode, "b", "c"}[i]
		n.ports = maps.Clone(n.ports)
		n.storage = []string{
			"--data", filepath.Join(b.folder, name), "--node-name", name, "--cluster-secret-file", secret,
			"--cluster-listen", fmt.Sprint("127.0.0.1:", free[i]),
			"--cluster-peers", fmt.Sprintf("a=127.0.0.1:%d,b=127.0.0.1:%d,c=127.0.0.1:%d", free[0], free[1], free[2]),
			"--cluster-election-timeout", "2s", // an election on a loaded machine would fail a scenario
		}
		if err := n.start(); err != nil {
			return err
		}
	}
	if leader, err := b.awaitLeader(""); err != nil || leader != entryNode {
		return err
	}
	b.kill()
	if _, err := second.awaitLeader(entryNode); err != nil {
		return err
	}
	if err := b.start(); err != nil {
		return err
	}
	_, err = b.awaitLeader(entryNode)
	return err
}

// awaitLeader returns the serving leader, once it is another node than except.
func (b *broker) awaitLeader(except string) (string, error) {
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: commandLimit}
	read := func(path string, v any) bool {
		res, err := client.Get("http://guest:guest@" + b.ports["Management"] + path)
		if err != nil {
			return false
		}
		defer res.Body.Close()
		return res.StatusCode == http.StatusOK && (v == nil || json.NewDecoder(res.Body).Decode(v) == nil)
	}
	for deadline := time.Now().Add(readyLimit); time.Now().Before(deadline) && b.ctx.Err() == nil; {
		var c struct {
			Leader  string
			Serving bool
		}
		if read("/healthz?ready", nil) && read("/api/cluster", &c) && c.Serving && c.Leader != except {
			return c.Leader, nil
		}
		<-time.After(100 * time.Millisecond)
	}
	return "", fmt.Errorf("the cluster has no leader after %s:\n%s", readyLimit, b.out)
}

// killAll kills the broker and its peers.
func (b *broker) killAll() {
	for _, peer := range b.peers {
		peer.kill()
	}
	b.kill()
}
