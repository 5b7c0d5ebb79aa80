package bucket

import (
	"context"
	"net"
	"net/http"
)

// Confine makes dial the client's only way to the network, and names the source of a role.
func (c *Client) Confine(dial func(context.Context, string, string) (net.Conn, error), roleEndpoint string) {
	s := c.backend.(*s3)
	s.transport.DialContext = dial
	if s.keys.iam != nil {
		s.keys.iam.Endpoint = roleEndpoint
		s.keys.iam.Client.Transport.(*http.Transport).DialContext = dial
	}
}

// HasRole reports whether the client can ask for a role's credentials.
func (c *Client) HasRole() bool { return c.backend.(*s3).keys.iam != nil }

// HangMount blocks the deletions of a directory, regardless of their context, until resume closes.
func (c *Client) HangMount(entered func(), resume <-chan struct{}) {
	c.backend = hungMount{c.backend, entered, resume}
}

type hungMount struct {
	backend
	entered func()
	resume  <-chan struct{}
}

func (h hungMount) delete(*attempt, string) error {
	h.entered()
	<-h.resume
	return nil
}
