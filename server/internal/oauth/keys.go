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
	fetchInterval = time.Second      // limits the requests that unknown key IDs cause
	retryInterval = 30 * time.Second // replaces maxKeyAge after a failed fetch
)

// Keys caches a provider's signing keys. They stay in use while the provider is unreachable.
type Keys struct {
	provider *Provider
	url      string
	log      *slog.Logger
	current  atomic.Pointer[keySet]
	open     context.Context // ends with Close
	cancel   context.CancelFunc

	fetching sync.Mutex
	timer    *time.Timer // of the next refresh; guarded by fetching
}

// keySet is the immutable result of a fetch.
type keySet struct {
	keys    []Key
	skipped map[string]string // reasons by key ID
	at      time.Time
	err     error
}

// NewKeys fetches keys on demand from jwksURL or, if that is empty, by OpenID Connect discovery.
// After the first fetch it refreshes them until Close, so that a withdrawn key expires unused.
func NewKeys(provider *Provider, jwksURL string, log *slog.Logger) *Keys {
	k := &Keys{provider: provider, url: jwksURL, log: log}
	k.open, k.cancel = context.WithCancel(context.Background())
	k.current.Store(new(keySet))
	return k
}

// Close stops the refreshes.
func (k *Keys) Close() {
	k.cancel()
	k.fetching.Lock()
	defer k.fetching.Unlock()
	k.stopTimer()
}

func (k *Keys) stopTimer() {
	if k.timer != nil {
		k.timer.Stop()
	}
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
	}
	if keys := set.match(id); keys != nil {
		return keys, nil
	}
	if set.err != nil {
		return nil, fmt.Errorf("cannot fetch the issuer's signing keys: %w", set.err)
	}
	if reason, ok := set.skipped[id]; ok {
		return nil, fmt.Errorf("token is signed with a key that the issuer does not publish in a usable form: %s", reason)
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
	select {
	case <-time.After(time.Until(old.at.Add(fetchInterval))):
	case <-k.open.Done():
	}
	set, err := k.fetch(k.open)
	if k.open.Err() != nil {
		return old
	}
	next := maxKeyAge
	if err != nil {
		k.log.Warn("cannot fetch OAuth signing keys; keeping the current ones", "error", err)
		set = &keySet{keys: old.keys, skipped: old.skipped, err: err}
		next = retryInterval
	}
	for id, reason := range set.skipped {
		if old.skipped[id] != reason {
			k.log.Warn("published OAuth key skipped", "kid", fmt.Sprintf("%.200s", id), "reason", reason)
		}
	}
	set.at = time.Now()
	k.current.Store(set)
	k.stopTimer()
	k.timer = time.AfterFunc(next, func() { k.refresh(set) })
	return set
}

func (k *Keys) fetch(ctx context.Context) (*keySet, error) {
	address := k.url
	if address == "" {
		m, err := k.provider.discover(ctx)
		if err != nil {
			return nil, err
		}
		address = m.Keys
	}
	var document struct{ Keys []json.RawMessage }
	err := k.provider.get(ctx, address, &document)
	if err != nil {
		return nil, err
	}
	if document.Keys == nil {
		return nil, errors.New("the response is not a JSON Web Key Set")
	}
	set := &keySet{skipped: map[string]string{}}
	for _, raw := range document.Keys { // an unusable key must not hide the others
		key, err := parseJWK(raw)
		switch {
		case err != nil:
			set.skipped[key.id] = err.Error()
		case !key.public:
			set.skipped[key.id] = "it has a private or secret part, which everyone can read"
		default:
			set.keys = append(set.keys, key)
		}
	}
	return set, nil
}
