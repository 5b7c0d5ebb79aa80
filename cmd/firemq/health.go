package main

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/firemq/firemq/internal/adminsock"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/server"
	"github.com/spf13/cobra"
)

func newHealth(t terminal) *cobra.Command {
	var timeout time.Duration
	c := &cobra.Command{
		Use:   "health",
		Short: "Check that the local broker is running",
		Long: `Health exits with status 0 if the local broker responds, and 1 otherwise. It needs no credentials.
It finds the broker from the same flags, environment and configuration file that the broker uses.
A memory or disk alarm does not fail the check, because a restart would not resolve it.`,
		Args: noArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			ctx, cancel := context.WithTimeout(c.Context(), timeout)
			defer cancel()
			config, err := resolveSettings(t, c.Flags())
			if err == nil {
				amqpPort := ""
				if !c.Flags().Changed("amqp") { // the flag overrides the environment's port
					amqpPort = localAMQPPort(t)
				}
				err = probeHealth(ctx, &config.Options, amqpPort)
			}
			if err != nil {
				// Not wrapped: a usage error would exit with 2, which Docker reserves.
				return fmt.Errorf("health check failed: %s", err.Error())
			}
			_, err = fmt.Fprintln(t.out, "ok")
			return err
		},
	}
	addHiddenSettings(c.Flags())
	c.Flags().Var(newSeconds(&timeout, 5*time.Second), "timeout", "time to wait for a response")
	return c
}

// probeHealth prefers the admin socket, which identifies the broker even if its ports are unknown.
func probeHealth(ctx context.Context, o *server.Options, amqpPort string) error {
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}} // never a proxy
	address := dialAddress(o.HTTP)
	switch {
	case !o.Ephemeral && adminsock.Reachable(ctx, o.Data):
		client, address = adminsock.Client(o.Data), "localhost"
		amqpPort = ""
	case address == "":
		address = cmp.Or(dialAddress(o.AMQP), dialAddress(o.Fire), dialAddress(o.AMQPS), dialAddress(o.Fires))
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/healthz", nil)
	if err != nil {
		return err
	}
	if amqpPort != "" {
		req.Header.Set(ops.AMQPPortHeader, amqpPort)
	}
	res, err := client.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("%s returned %s", req.URL, res.Status)
	}
	return nil
}
