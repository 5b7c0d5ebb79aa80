package oauth

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
)

const (
	maxKeyAge     = 5 * time.Minute
	fetchInterval = time.Second // limits the requests that unknown key IDs cause
	fetchTimeout  = 4 * time.Second
	maxDocument   = 1 << 20
)

// Keys caches an issuer's signing keys. They stay in use while the issuer is unreachable.
type Keys struct {
	issuer, url string
	client      *http.Client
	log         *slog.Logger
	fetching    sync.Mutex
	current     atomic.Pointer[keySet]
}

// keySet is the immutable result of a fetch.
type keySet struct {
	keys []jose.JSONWebKey
	at   time.Time
	err  error
}

// NewKeys fetches keys on demand from jwksURL or, if that is empty, by OpenID Connect discovery.
func NewKeys(issuer, jwksURL string, config *tls.Config, log *slog.Logger) *Keys {
	k := &Keys{issuer: issuer, url: jwksURL, log: log, client: &http.Client{
		Timeout:       fetchTimeout,
		Transport:     &http.Transport{TLSClientConfig: config, Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
	k.current.Store(new(keySet))
	return k
}

// CheckURL rejects a source of keys that could be modified in transit.
func CheckURL(text string) error {
	u, err := url.Parse(text)
	if err == nil && u.Host != "" && u.User == nil {
		local := u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback()
		if u.Scheme == "https" || u.Scheme == "http" && local {
			return nil
		}
	}
	return errors.New("expected an https URL without credentials; http is allowed only on loopback")
}

func (s *keySet) match(id string) (keys []any) {
	for _, k := range s.keys {
		if id == "" || k.KeyID == id {
			keys = append(keys, k.Key)
		}
	}
	return keys
}

func (k *Keys) find(id string) ([]any, error) {
	if k.issuer == "" && k.url == "" {
		return nil, nil
	}
	set := k.current.Load()
	if set.match(id) == nil || time.Since(set.at) > maxKeyAge {
		set = k.refresh(set)
	}
	if keys := set.match(id); keys != nil {
		return keys, nil
	}
	if set.err != nil {
		return nil, fmt.Errorf("cannot fetch the issuer's signing keys: %w", set.err)
	}
	return nil, errors.New("token is signed with a key that the issuer does not publish")
}

// refresh replaces old. Concurrent callers share one request.
func (k *Keys) refresh(old *keySet) *keySet {
	k.fetching.Lock()
	defer k.fetching.Unlock()
	if set := k.current.Load(); set != old {
		return set
	}
	time.Sleep(time.Until(old.at.Add(fetchInterval)))
	keys, err := k.fetch()
	if err != nil {
		k.log.Warn("cannot fetch OAuth signing keys; keeping the current ones", "error", err)
		keys = old.keys
	}
	set := &keySet{keys, time.Now(), err}
	k.current.Store(set)
	return set
}

func (k *Keys) fetch() (keys []jose.JSONWebKey, err error) {
	discovery := struct {
		URL string `json:"jwks_uri"`
	}{k.url}
	if k.url == "" {
		if err := k.get(strings.TrimSuffix(k.issuer, "/")+"/.well-known/openid-configuration", &discovery); err != nil {
			return nil, err
		}
	}
	var document struct{ Keys []json.RawMessage }
	if err := k.get(discovery.URL, &document); err != nil {
		return nil, err
	}
	if document.Keys == nil {
		return nil, errors.New("the response is not a JSON Web Key Set")
	}
	for _, raw := range document.Keys { // a key of an unknown type must not hide the others
		var key jose.JSONWebKey
		if key.UnmarshalJSON(raw) == nil && key.IsPublic() && key.Use != "enc" {
			keys = append(keys, key)
		}
	}
	return keys, nil
}

func (k *Keys) get(address string, into any) error {
	if err := CheckURL(address); err != nil {
		return err
	}
	response, err := k.client.Get(address)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("GET %s: %s", address, response.Status)
	}
	return json.NewDecoder(io.LimitReader(response.Body, maxDocument)).Decode(into)
}
