package brokertest

import "testing"

func TestKillMethodValueFollowsRestart(t *testing.T) {
	b := Start(t, Options{})
	kill := b.Kill
	b.Crash(t)
	kill()
	if b.Running() {
		t.Error("the restarted broker is still running")
	}
}
