package server

import (
	"cmp"
	"crypto/tls"
	"fmt"

	"github.com/firemq/firemq/mgmt"
	"github.com/firemq/firemq/server/internal/oauth"
)

// openOAuth prepares the verification of access tokens.
func (s *Server) openOAuth() error {
	o := s.opt.OAuth
	if !o.enabled() {
		return nil
	}
	roots, err := loadCAs(o.CAFile, "--oauth-ca")
	if err != nil {
		return err
	}
	v := &oauth.Verifier{
		Keys:     oauth.NewKeys(o.Issuer, o.JWKSURL, &tls.Config{RootCAs: roots}, s.log),
		Audience: o.Audience, Issuer: o.Issuer, ScopePrefix: cmp.Or(o.ScopePrefix, o.Audience+"."),
		ScopeClaims: o.ScopeClaims, UserClaims: o.UserClaims, Algorithms: o.Algorithms,
	}
	if o.ScopePrefix == "none" {
		v.ScopePrefix = ""
	}
	v.ScopeAliases = o.ScopeAliases
	for _, file := range o.KeyFiles {
		text, err := readFile(file, maxSettings)
		if err == nil {
			err = v.AddKeys(text)
		}
		if err != nil {
			return fmt.Errorf("cannot load the signing keys in %s: %w; check --oauth-keys", file, err)
		}
	}
	s.login.VerifyToken = v.Verify
	return nil
}

// sso returns the UI's single sign-on settings.
func (s *Server) sso() mgmt.SSO { return mgmt.SSO{} }
