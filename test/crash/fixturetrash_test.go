package crash

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
)

func (s *session) ctl(line string) string {
	s.t.Helper()
	return command(s.t, 0, s.data, strings.Fields("ctl "+line)...)
}

// FIREMQ_WRITE_FIXTURES=13 wrote the fixture; see writeSavedAndLogged.
func TestTrashFixtureOpensWhole(t *testing.T) {
	if os.Getenv("FIREMQ_WRITE_FIXTURES") == "13" {
		writeSavedAndLogged(t, "format13-trash", (*session).fillTrash)
	}
	original := openSession(t, fixture(t, "format13-trash"), "--no-expiry")
	archive, restored := filepath.Join(t.TempDir(), "backup"), t.TempDir()
	command(t, 0, original.data, "ctl", "backup", archive)
	command(t, 0, restored, "restore", archive)
	command(t, 0, restored, "doctor")
	for _, s := range []*session{original, openSession(t, restored, "--no-expiry")} {
		for _, part := range []string{"saved", "logged"} {
			s.expect(part+"-purged", "live")
			for _, line := range []string{"purged", "deleted", "stream", "acked --reason acknowledged"} {
				s.ctl("trash restore " + part + "-" + line)
			}
			s.ctl("trash restore-vhost " + part)
			for _, queue := range []string{"-purged", "-deleted", "-acked"} {
				s.expect(part+queue, "first", "second")
			}
			mentions(t, s.get("/queues/%2F/"+part+"-stream/messages"), "first", "second")
			mentions(t, s.get("/queues/%2F/"+part+"-deleted/bindings"), "amq.direct")
			mentions(t, s.get("/queues/"+part+"/q/messages"), "tenant")
		}
	}
}

// writeSavedAndLogged writes a fixture that has its content twice: in the checkpoint and the definitions,
// and in the journal after those.
func writeSavedAndLogged(t *testing.T, fixtureName string, fill func(s *session, part string)) {
	s := openSession(t, t.TempDir(), "--default-user", "admin", "--default-pass", "secret")
	fill(s, "saved")
	s.Stop(t)
	saved := map[string][]byte{"definitions.json": nil, "journal/catalog": nil}
	for name := range saved {
		saved[name] = must.Get(os.ReadFile(filepath.Join(s.data, name)))(t)
	}
	s = openSession(t, s.data)
	fill(s, "logged")
	s.Kill()
	for name, content := range saved { // as if the kill had preceded their update
		must.Succeed(t, os.WriteFile(filepath.Join(s.data, name), content, 0o600))
	}
	for _, unused := range []string{"journal/reserve", "streams/reserve", "run/admin.sock"} {
		os.Remove(filepath.Join(s.data, unused))
	}
	saveFixture(t, fixtureName, s.data)
}

func (s *session) fillTrash(part string) {
	s.ctl(`set-policy replay acked {"keep-acknowledged":3600000}`)
	for name, args := range map[string]amqp.Table{
		"-purged": nil, "-acked": nil, "-deleted": {"x-queue-type": "quorum"}, "-stream": {"x-queue-type": "stream"},
	} {
		s.declare(part+name, args)
		s.publish(part+name, "first", "second")
	}
	must.Succeed(s.t, s.ch.QueueBind(part+"-deleted", "key", "amq.direct", false, nil))
	s.expect(part+"-acked", "first", "second")
	s.ctl("purge " + part + "-purged")
	s.publish(part+"-purged", "live")
	s.ctl("delete-queue " + part + "-deleted")
	s.ctl("delete-queue " + part + "-stream")
	s.api(201, "PUT", "/vhosts/"+part, "{}")
	s.use(part)
	s.declare("q", nil)
	s.publish("q", "tenant")
	s.api(204, "DELETE", "/vhosts/"+part, "")
}

func TestOlderDataGetsTheTrashOnlyOnRequest(t *testing.T) {
	data := fixture(t, "format12-acls")
	const raised = `{"format":13,"acls":true,"trash":true}`
	for _, run := range []struct {
		keep, marker string
		kept         bool
	}{{"auto", `{"format":12}`, false}, {"1h", raised, true}, {"auto", raised, true}, {"0", raised, false}} {
		s := openSession(t, data, "--trash-keep", run.keep)
		s.declare("q", nil)
		s.publish("q", "a")
		s.ctl("purge q")
		if trash := s.get("/trash"); strings.Contains(trash, "purged") != run.kept {
			t.Errorf("with --trash-keep %s, the trash is %s", run.keep, trash)
		}
		if run.kept {
			s.ctl("trash empty q")
		}
		s.Stop(t)
		mentions(t, marker(t, data), run.marker)
	}
}
