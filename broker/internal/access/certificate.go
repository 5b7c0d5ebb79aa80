package access

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/broker/internal/base"
	"github.com/firemq/firemq/internal/acl"
	"github.com/firemq/firemq/internal/tlsnames"
)

// LoginExternal is Login for SASL EXTERNAL. cert is the client's verified certificate, or nil. The
// name is returned for the log even if the login is refused.
func (a *Authenticator) LoginExternal(cert *x509.Certificate, info *base.ConnInfo) (name string, u *User, e *base.Error) {
	a.onLogin()
	names := a.CertificateUsers(cert)
	e = a.checkMechanism(info)
	if e == nil {
		u, e = a.certify(cert, names, info)
	}
	a.countLogin(info.Protocol, e == nil)
	if e != nil {
		return cmp.Or(names...), nil, e
	}
	return u.Name(), u, nil
}

var errNoCertificateName = refuseLogin(base.LoginRefused,
	errors.New("no user matches the client certificate, which is missing or has no name; check tls.login_from"))

// certify needs no throttle, because a certificate cannot be guessed.
func (a *Authenticator) certify(cert *x509.Certificate, names []string, info *base.ConnInfo) (*User, *base.Error) {
	if cmp.Or(names...) == "" {
		return nil, errNoCertificateName
	}
	kafka := info.Protocol == base.ProtocolKafka
	subject := tlsnames.KafkaName(cert.RawSubject)
	principal, mapped := a.opt.PrincipalRules.Apply(subject)
	if kafka && !mapped {
		return nil, refuseLogin(base.LoginRefused, fmt.Errorf("no rule of kafka.principal_mapping_rules matches %.300q; add one, or DEFAULT", subject))
	}
	l := auth.Login{User: names[0], Aliases: names[1:], Certified: true, Remote: info.Remote, VHost: info.VHost, ClientID: info.ClientID}
	u, refusal := a.chain().Login(context.Background(), l, false)
	switch {
	case refusal == nil:
	case !kafka || refusal.Undecided || slices.ContainsFunc(names, a.isStored):
		return nil, refuseLogin(base.LoginRefused, refusal)
	case !a.opt.CertificateWithoutUser:
		return nil, refuseLogin(base.LoginRefused, fmt.Errorf("%w; to admit it by its ACLs alone, set kafka.certificate_without_user", refusal))
	default:
		u = &auth.User{Name: names[0]}
	}
	if err := a.users.LoopbackOnly(u.Name, info.Remote); err != nil {
		return nil, refuseLogin(base.LoginRefused, err)
	}

	oldSubject := tlsnames.OldKafkaName(cert.RawSubject)
	oldPrincipal, _ := a.opt.PrincipalRules.Apply(oldSubject)
	// Each name costs a lookup in every decision, and most certificates have only one.
	seen := map[string]bool{u.Name: true}
	repeated := func(name string) bool {
		known := seen[name]
		seen[name] = true
		return known
	}
	var aliases acl.Aliases
	aliases.Exact = slices.DeleteFunc([]string{subject, principal, tlsnames.DistinguishedName(cert.RawSubject)}, repeated)
	aliases.Loose = slices.DeleteFunc(append([]string{oldSubject, oldPrincipal}, names...), repeated)
	return &User{user: u, aliases: aliases, aclOnly: refusal != nil}, nil
}

func (a *Authenticator) isStored(name string) bool {
	_, exists := a.users.User(name)
	return exists
}
