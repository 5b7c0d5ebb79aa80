package fire

import (
	"context"
	"errors"

	"github.com/firemq/firemq/frames/fmq1"
)

// UpdateSecret replaces the access token or password with another one of the same user. Call it before
// a token expires. Reconnections use the new secret, even if the client is disconnected now.
//
// If the broker refuses the secret (403 or 530), the client keeps the previous one. An older broker
// responds with 540, and the new secret then applies from the next connection.
//
// With SCRAM the password is not sent. It applies from the next connection, which also verifies it.
func (c *Client) UpdateSecret(ctx context.Context, secret string) error {
	c.mu.Lock()
	previous := c.secret
	c.secret = secret
	c.mu.Unlock()
	if c.cfg.loginOptions().SCRAM() {
		return c.Err()
	}
	_, err := c.do(ctx, &call{op: fmq1.OpUpdateSecret, build: func(rid uint64) fmq1.Header {
		return &fmq1.UpdateSecret{RID: rid, Secret: secret}
	}})
	e, refused := errors.AsType[*ServerError](err)
	c.mu.Lock()
	defer c.mu.Unlock()
	if refused && (e.Code == fmq1.AccessRefused || e.Code == fmq1.NotAllowed) && c.secret == secret {
		c.secret = previous
	}
	return err
}
