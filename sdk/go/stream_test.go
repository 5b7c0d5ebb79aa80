package fire

import (
	"errors"
	"testing"
)

// An older broker would ignore the offset and consume the queue.
func TestStreamsNeedTheCapability(t *testing.T) {
	c, s := scripted(t, 0, Config{})
	defer c.Close()
	defer s.c.Close()
	_, subscribe := c.Subscribe(t.Context(), "log", SubscribeOptions{Offset: OffsetAt(0)})
	commit := c.CommitOffset(t.Context(), "log", "name", 0)
	if !errors.Is(subscribe, errors.ErrUnsupported) || !errors.Is(commit, errors.ErrUnsupported) {
		t.Errorf("Subscribe: %v; CommitOffset: %v", subscribe, commit)
	}
}
