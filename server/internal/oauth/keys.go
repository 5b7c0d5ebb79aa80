package oauth

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

const (
	maxKeyAge     = 5 * time.Minute
	fetchInterval = time.Second // limits the requests that unknown key IDs cause
)

// Keys caches a provider's signing keys. They stay in use while the provider is unreachable.
type Keys struct {
	provider   *Provider
	url        string
	log        *slog.Logger
	fetching   sync.Mutex
	refreshing atomic.Bool // a goroutine replaces keys that are too old
	current    atomic.Pointer[keySet]
}

// keySet is the immutable result of a fetch.
type keySet struct {
	keys []Key
	at   time.Time
	err  error
}

// NewKeys fetches keys on demand from jwksURL or, if that is empty, by OpenID Connect discovery.
func NewKeys(provider *Provider, jwksURL string, log *slog.Logger) *Keys {
	k := &Keys{provider: provider, url: jwksURL, log: log}
	k.current.Store(new(keySet))
	return k
}

func (s *keySet) match(id string) (keys []Key) {
	for _, k := range s.keys {
		if id == "" || k.id == id {
			keys = append(keys, k)
		}
	}
	return keys
}

// find waits for the provider only if the key is unknown.
func (k *Keys) find(id string) ([]Key, error) {
	if k.url == "" && k.provider.Issuer == "" && k.provider.DiscoveryURL == "" {
		return nil, nil
	}
	set := k.current.Load()
	if set.match(id) == nil {
		set = k.refresh(set)
	} else if time.Since(set.at) > maxKeyAge && k.refreshing.CompareAndSwap(false, true) {
		go func() {
			defer k.refreshing.Store(false)
			k.refresh(set)
		}()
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
	keys, err := k.fetch(context.Background())
	if err != nil {
		k.log.Warn("cannot fetch OAuth signing keys; keeping the current ones", "error", err)
		keys = old.keys
	}
	set := &keySet{keys, time.Now(), err}
	k.current.Store(set)
	return set
}

func (k *Keys) fetch(ctx context.Context) (keys []Key, err error) {
	address := k.url
	if address == "" {
		m, err := k.provider.discover(ctx)
		if err != nil {
			return nil, err
		}
		address = m.Keys
	}
	var document struct{ Keys []json.RawMessage }
	err = k.provider.get(ctx, address, &document)
	if err != nil {
		return nil, err
	}
	if document.Keys == nil {
		return nil, errors.New("the response is not a JSON Web Key Set")
	}
	for _, raw := range document.Keys {
		// A key of an unknown type must not hide the others. A published secret is known to everyone.
		key, err := parseJWK(raw)
		if err == nil && key.public {
			keys = append(keys, key)
		}
	}
	return keys, nil
}
