package bucket

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// keys gives minio-go the current credentials without I/O. minio-go would fetch those of a role
// without a deadline, so each attempt calls refresh first.
type keys struct {
	current atomic.Pointer[credentials.Value]

	// Both are nil for static keys, because IAM falls back to the instance metadata address.
	iam  *credentials.IAM
	role *credentials.Credentials // caches the result of iam
}

func newKeys(c Config) *keys {
	k := &keys{}
	k.set(c.AccessKey, c.SecretKey, c.SessionToken)
	if c.Credentials == "role" {
		transport := &http.Transport{Proxy: roleProxy, TLSHandshakeTimeout: stallTimeout, DisableKeepAlives: true}
		k.iam = &credentials.IAM{Client: &http.Client{Transport: transport}, Region: c.Region}
		k.role = credentials.New(k.iam)
	}
	return k
}

// roleProxy uses a proxy only for STS. The other sources are local and send keys in plain text.
func roleProxy(r *http.Request) (*url.URL, error) {
	if r.URL.Scheme != "https" {
		return nil, nil
	}
	return http.ProxyFromEnvironment(r)
}

func (k *keys) set(access, secret, token string) {
	k.current.Store(&credentials.Value{
		AccessKeyID: access, SecretAccessKey: secret, SessionToken: token, SignerType: credentials.SignatureV4,
	})
}

// refresh renews a role's credentials after 80 percent of their lifetime. If that fails, the old
// credentials serve until they expire.
func (k *keys) refresh(ctx context.Context) error {
	if k.role == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, stallTimeout/2)
	defer cancel()
	value, err := k.role.GetWithContext(&credentials.CredContext{Context: ctx})
	if err == nil {
		k.current.Store(&value)
		return nil
	}
	if time.Now().Before(k.current.Load().Expiration) {
		return nil
	}
	return transient{fmt.Errorf("cannot get the role's credentials (%s); attach a role to the service account "+
		"or instance, or use static keys", oneLine(err.Error()))}
}

// RetrieveWithCredContext implements credentials.Provider.
func (k *keys) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	return k.Retrieve()
}

// Retrieve implements credentials.Provider.
func (k *keys) Retrieve() (credentials.Value, error) { return *k.current.Load(), nil }

// IsExpired implements credentials.Provider. It makes minio-go ask again for each request.
func (k *keys) IsExpired() bool { return true }
