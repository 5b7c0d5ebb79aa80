package crash

import (
	"os"
	"path/filepath"
	"testing"
)

// FIREMQ_WRITE_FIXTURES=17 wrote the fixture; see writeSavedAndLogged.
func TestConsumerLimitFixtureOpensWhole(t *testing.T) {
	if os.Getenv("FIREMQ_WRITE_FIXTURES") == "17" {
		writeSavedAndLogged(t, "format17-consumers", (*session).fillConsumerLimit)
	}
	original := openSession(t, fixture(t, "format17-consumers"), "--no-expiry")
	archive, restored := filepath.Join(t.TempDir(), "backup"), t.TempDir()
	command(t, 0, original.data, "ctl", "backup", archive)
	command(t, 0, restored, "restore", archive)
	command(t, 0, restored, "doctor")
	mentions(t, marker(t, restored), `"format":17`)
	for _, s := range []*session{original, openSession(t, restored, "--no-expiry")} {
		for _, vhost := range []string{"saved", "logged"} {
			mentions(t, s.get("/vhost-limits/"+vhost), `{"max-consumers":2}`)
			s.use(vhost)
			s.expect("q", "first", "second")
		}
	}
}

func (s *session) fillConsumerLimit(vhost string) {
	s.api(201, "PUT", "/vhosts/"+vhost, "{}")
	s.use(vhost)
	s.declare("q", nil)
	s.publish("q", "first", "second")
	s.ctl("set-vhost-limit --vhost " + vhost + " max-consumers 2")
}

func TestRequiredGroupKeyFixtureOpensWhole(t *testing.T) {
	if os.Getenv("FIREMQ_WRITE_FIXTURES") == "17" {
		writeSavedAndLogged(t, "format17-keys", func(s *session, part string) {
			s.declare(part, nil)
			s.publish(part, "first", "second")
			s.ctl("set-policy " + part + " " + part + ` {"require-group-key":true}`)
		})
	}
	data := fixture(t, "format17-keys")
	mentions(t, marker(t, data), `"format":17`)
	s := openSession(t, data, "--no-expiry")
	for _, part := range []string{"saved", "logged"} {
		mentions(t, s.get("/policies/%2F/"+part), `"require-group-key":true`)
		s.expect(part, "first", "second")
	}
}
