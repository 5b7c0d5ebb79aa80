package crash

import (
	"os"
	"path/filepath"
	"testing"
)

// FIREMQ_WRITE_FIXTURES=14 wrote the fixture; see writeSavedAndLogged.
func TestLimitsFixtureOpensWhole(t *testing.T) {
	if os.Getenv("FIREMQ_WRITE_FIXTURES") == "14" {
		writeSavedAndLogged(t, "format14-limits", (*session).fillLimits)
	}
	original := openSession(t, fixture(t, "format14-limits"), "--no-expiry")
	archive, restored := filepath.Join(t.TempDir(), "backup"), t.TempDir()
	command(t, 0, original.data, "ctl", "backup", archive)
	command(t, 0, restored, "restore", archive)
	command(t, 0, restored, "doctor")
	mentions(t, marker(t, restored), `"format":14`)
	for _, s := range []*session{original, openSession(t, restored, "--no-expiry")} {
		for _, part := range []string{"saved", "logged"} {
			mentions(t, s.get("/user-limits/"+part), `"max-publish-byte-rate":7000`)
			s.ctl("trash restore-vhost " + part + "-deleted")
			for _, vhost := range []string{part, part + "-deleted"} {
				mentions(t, s.get("/vhost-limits/"+vhost), `{"max-bindings":2,"max-bytes":5000,"max-bytes:q":10,"max-exchanges":1,"max-publish-rate":9}`)
				mentions(t, s.get("/parameters/kafka-quota/"+vhost+"/user=alice"), `"producer_byte_rate":1024`)
				mentions(t, s.get("/usage/"+vhost), `"reached":true`)
				s.use(vhost)
				s.expect("q", "first", "second")
			}
		}
	}
}

func (s *session) fillLimits(part string) {
	s.api(201, "PUT", "/users/"+part, `{"tags":"","limits":{"max-publish-byte-rate":7000}}`)
	for _, vhost := range []string{part, part + "-deleted"} {
		s.api(201, "PUT", "/vhosts/"+vhost, "{}")
		s.use(vhost)
		s.declare("q", nil)
		s.publish("q", "first", "second")
		for _, limit := range []string{"max-bytes 5kB", "max-bytes:q 10", "max-exchanges 1", "max-bindings 2", "max-publish-rate 9"} {
			s.ctl("set-vhost-limit --vhost " + vhost + " " + limit)
		}
		s.api(201, "PUT", "/parameters/kafka-quota/"+vhost+"/user=alice", `{"value":{"producer_byte_rate":1024}}`)
	}
	s.api(204, "DELETE", "/vhosts/"+part+"-deleted", "")
}
