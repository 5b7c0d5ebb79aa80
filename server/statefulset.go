package server

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/firemq/firemq/internal/cluster"
)

var serviceDomain = regexp.MustCompile(`^[a-z0-9]([a-z0-9.-]{0,180}[a-z0-9])?\.?$`)

func parseService(s string) (string, error) {
	if s != "" && !serviceDomain.MatchString(s) {
		return "", errors.New("use the DNS name of the headless Service, such as firemq-peers.shop.svc")
	}
	return s, nil
}

// pods returns the result of cluster.StatefulSet.Nodes for this node.
func (o *Options) pods() (peers, further []string, err error) {
	c := o.Cluster
	listen, _ := address(c.Listen)
	_, port, _ := net.SplitHostPort(listen)
	if port == "" || port == "0" || c.Size == 0 {
		return nil, nil, errors.New("--cluster-service also needs --cluster-size, and --cluster-listen with the port that all pods use")
	}
	return cluster.StatefulSet{Service: c.Service, Port: port, Size: c.Size, FirstOrdinal: c.FirstOrdinal}.Nodes(o.NodeName)
}

// discoverPeers derives the node's name and peers from Cluster.Service. A second call changes nothing.
func (o *Options) discoverPeers() (err error) {
	c := &o.Cluster
	if c.Service == "" {
		if c.Size != 0 || c.FirstOrdinal != 0 {
			return errors.New("--cluster-size and --cluster-first-ordinal apply only to a StatefulSet: also set --cluster-service")
		}
		return nil
	}
	// A single pod is otherwise a cluster of one, so that further pods can join it without a restart.
	if c.Size == 1 && (o.Ephemeral || o.NoSync || hasStandaloneData(o.Data)) {
		*c = Cluster{}
		return nil
	}
	host, _ := os.Hostname() // an empty name is refused below
	pod, _, _ := strings.Cut(host, ".")
	o.NodeName = cmp.Or(o.NodeName, pod)
	c.Peers, _, err = o.pods()
	return err
}

func (o *Options) furtherPods() (map[string]string, error) {
	if o.Cluster.Service == "" {
		return nil, nil
	}
	_, further, err := o.pods()
	if err != nil {
		return nil, err
	}
	return cluster.ParsePeers(further)
}

// isFirstPod must follow discoverPeers.
func (o *Options) isFirstPod() bool {
	return o.Cluster.Service != "" && strings.HasPrefix(o.Cluster.Peers[0], o.NodeName+"=")
}

func hasStandaloneData(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "journal"))
	return err == nil && !cluster.IsMember(dir)
}

// convertFirstPod runs firemq cluster init, for which a pod offers no opportunity: its container either
// holds the directory's lock or has exited. Only one pod may do so, or each would start its own cluster.
func (s *Server) convertFirstPod() error {
	if !s.opt.isFirstPod() || !hasStandaloneData(s.opt.Data) {
		return nil
	}
	s.part("cluster").Info("converting the standalone data directory into the first member of the cluster", "directory", s.opt.Data)
	if err := cluster.Init(s.opt.Data); err != nil {
		return fmt.Errorf("convert the standalone data directory %s for the cluster: %w", s.opt.Data, err)
	}
	return nil
}
