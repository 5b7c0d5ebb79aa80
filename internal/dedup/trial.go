package dedup

// Trial takes the keys of messages that are routed for a preview or a check. In the cache itself, such
// a key would make the real message a duplicate. A Trial belongs to one goroutine.
type Trial map[trialKey]struct{}

type trialKey struct {
	cache *Cache
	key   Key
}

// trialOf returns nil for a message that is really published.
func trialOf(m Claimant) Trial {
	if routed, ok := m.(interface{ Trial() Trial }); ok {
		return routed.Trial()
	}
	return nil
}

// admit evicts nothing, so it can only find too many duplicates.
func (t Trial) admit(c *Cache, k Key) bool {
	_, known := t[trialKey{c, k}]
	t[trialKey{c, k}] = struct{}{}
	return !known
}
