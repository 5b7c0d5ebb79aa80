package server

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"log/slog"
	"slices"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/internal/pemfile"
	"github.com/firemq/firemq/mgmt"
	"github.com/firemq/firemq/server/internal/oauth"
)

// openOAuth prepares the verification of access tokens, and the UI's single sign-on.
func (s *Server) openOAuth() error {
	v := &oauth.Verifier{Log: s.log}
	authorizes := func(l plannedLink) bool { return l.authz.name == auth.OAuth2 }
	if !slices.ContainsFunc(s.opt.Auth.plan(slices.Concat(s.opt.backends(), s.opt.Auth.APIBackends)), authorizes) {
		v.Log = slog.New(slog.DiscardHandler) // another backend authorizes, so tokens need no scopes
	}
	s.signOn = mgmt.SSO{PasswordForm: s.opt.OAuth.UIPasswords, NoPasswords: s.opt.OAuth.NoHTTPPasswords}
	for _, o := range s.opt.OAuth.servers() {
		r, err := o.resourceServer(s.log)
		if err != nil {
			return err
		}
		v.Servers = append(v.Servers, r)
		if o.UI.ClientID != "" || o.UI.PortalURL != "" {
			s.signOn.Providers = append(s.signOn.Providers, o.uiProvider(r.Provider))
		}
	}
	if v.Servers != nil {
		s.login.VerifyToken = v.Verify
		s.tokens = v
	}
	return nil
}

// sso returns the UI's single sign-on settings.
func (s *Server) sso() mgmt.SSO { return s.signOn }

func (o *OAuth) resourceServer(log *slog.Logger) (*oauth.ResourceServer, error) {
	roots, err := loadCAs(o.CAFile, "--oauth-ca")
	if err != nil {
		return nil, err
	}
	client := oauth.NewClient(&tls.Config{RootCAs: roots, VerifyConnection: func(state tls.ConnectionState) error {
		return checkDepth(state.VerifiedChains, o.CADepth, "oauth.ca_depth")
	}})
	p := &oauth.Provider{Issuer: o.Issuer, Accepted: o.AcceptedIssuers, DiscoveryURL: o.DiscoveryURL, Client: client}
	r := &oauth.ResourceServer{
		Audience: o.Audience, AnyAudience: o.AnyAudience, Provider: p, Keys: oauth.NewKeys(p, o.JWKSURL, log),
		Algorithms: o.Algorithms, UserClaims: o.UserClaims, DetailsType: o.DetailsType,
		ScopePrefix: cmp.Or(o.ScopePrefix, o.Audience+"."), ScopeClaims: o.ScopeClaims, ScopeAliases: o.ScopeAliases,
	}
	if o.ScopePrefix == "none" {
		r.ScopePrefix = ""
	}
	r.Static, err = oauth.ParseKeys(o.InlineKeys)
	if err != nil {
		return nil, fmt.Errorf("--oauth-inline-keys: %w", err)
	}
	for _, file := range o.KeyFiles {
		keys, err := readSigningKeys(file)
		if err != nil {
			return nil, fmt.Errorf("cannot load the signing keys: %w; check --oauth-keys", err)
		}
		r.Static = append(r.Static, keys...)
	}
	if slices.ContainsFunc(r.Static, oauth.Key.Weak) {
		log.Warn("an HMAC signing key is shorter than 32 bytes and can be guessed from a token; replace it", "audience", o.Audience)
	}
	return r, nil
}

func readSigningKeys(name string) ([]oauth.Key, error) {
	file, err := pemfile.Read(name)
	if err != nil {
		return nil, err
	}
	return oauth.PublicKeys(file)
}

func (o *OAuth) uiProvider(issuer *oauth.Provider) mgmt.SSOProvider {
	ui := &o.UI
	p := mgmt.SSOProvider{ID: o.Audience, Label: ui.Label, PortalURL: ui.PortalURL, LogoutURL: ui.LogoutURL}
	if ui.PortalURL != "" {
		return p
	}
	login := &oauth.Login{
		ClientID: ui.ClientID, ClientSecret: ui.ClientSecret, Scopes: cmp.Or(ui.Scopes, defaultUIScopes), LogoutURL: ui.LogoutURL,
		AuthorizeParams: ui.AuthorizeParams, TokenParams: ui.TokenParams,
	}
	if ui.Issuer != "" || ui.DiscoveryURL != "" {
		login.Providers = append(login.Providers, &oauth.Provider{
			Issuer: cmp.Or(ui.Issuer, o.Issuer), DiscoveryURL: ui.DiscoveryURL, Client: issuer.Client,
			Accepted: slices.DeleteFunc(append([]string{o.Issuer}, o.AcceptedIssuers...), func(s string) bool { return s == "" }),
		})
	}
	if o.Issuer != "" || o.DiscoveryURL != "" {
		login.Providers = append(login.Providers, issuer)
	}
	p.Client = login
	return p
}
