package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
)

// Members asks running nodes for the names of the cluster's members, and returns the newest answer.
// It needs the cluster secret, but neither a leader nor a user.
func Members(ctx context.Context, secretFile string, peers map[string]string) (names []string, err error) {
	config, err := loadTLS(secretFile, "")
	if err != nil {
		return nil, err
	}
	var newest membership
	var failures []error
	for name, address := range peers {
		r, err := inquire(ctx, config, address)
		if err != nil {
			failures = append(failures, fmt.Errorf("node %s: %w", name, err))
		} else if r.Membership.Revision > newest.Revision {
			newest = r.Membership
		}
	}
	// If every node has answered without members, the cluster has not formed yet.
	if newest.Revision == 0 {
		return nil, errors.Join(failures...)
	}
	for _, x := range newest.Members {
		names = append(names, x.Name)
	}
	return names, nil
}

// inquire returns a node's report, which it sends to any caller with the secret.
func inquire(ctx context.Context, config *tls.Config, address string) (report, error) {
	dialer := net.Dialer{Timeout: 4 * handshakeTimeout} // includes DNS
	socket, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return report{}, err
	}
	c := newPeerConn(socket, tls.Client, config)
	defer c.Close()
	if err := c.Handshake(); err != nil {
		return report{}, err
	}
	if err := c.writeJSON(hello{Purpose: forProbe}); err != nil {
		return report{}, err
	}
	var reply hello
	err = c.readJSON(&reply)
	return reply.Report, err
}
