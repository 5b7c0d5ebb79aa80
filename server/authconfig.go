package server

import (
	"errors"
	"slices"
)

// Auth configures logins beyond Options.AuthBackends and Options.AuthMechanisms.
type Auth struct{}

var authSettings = []Setting{
	{
		Flag: "auth-backends", Section: "auth", Key: "backends", Default: "internal,oauth2", Arg: "names", kind: list,
		Help:  "comma-separated sources of users: internal, and oauth2 if it is configured",
		apply: field(func(c *Config) *[]string { return &c.Options.AuthBackends }, listOf("internal", "oauth2")),
	},
	{
		Flag: "auth-mechanisms", Section: "auth", Key: "mechanisms", Default: "PLAIN,AMQPLAIN,EXTERNAL,ANONYMOUS", Arg: "names", kind: list,
		Help:  "comma-separated SASL mechanisms of messaging clients",
		apply: field(func(c *Config) *[]string { return &c.Options.AuthMechanisms }, listOf("PLAIN", "AMQPLAIN", "EXTERNAL", "ANONYMOUS")),
	},
}

func (o *Options) usesBackend(name string) bool {
	return o.AuthBackends == nil || slices.Contains(o.AuthBackends, name)
}

// checkAuth rejects a list of backends that contradicts their settings.
func (o *Options) checkAuth() error {
	switch tokens := o.OAuth.enabled(); {
	case tokens && !o.usesBackend("oauth2"):
		return errors.New("OAuth 2 is configured but disabled: add oauth2 to --auth-backends (or auth_backends)")
	case !tokens && !o.usesBackend("internal"):
		return errors.New("no user could log in: add internal to --auth-backends, or set --oauth-audience")
	}
	return nil
}
