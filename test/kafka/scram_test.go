package kafka

import (
	"errors"
	"os/exec"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func scram256(user, pass string) kgo.Opt {
	return kgo.SASL(scram.Auth{User: user, Pass: pass}.AsSha256Mechanism())
}

func scram512(user, pass string) kgo.Opt {
	return kgo.SASL(scram.Auth{User: user, Pass: pass}.AsSha512Mechanism())
}

const everyMechanism = "[plain 256 512]"

// mechanisms lists those with which a password logs in.
func (s *scene) mechanisms(user, pass string) (accepted []string) {
	s.Helper()
	for i, login := range []kgo.Opt{password(user, pass), scram256(user, pass), scram512(user, pass)} {
		c := s.client(login, kgo.RequestRetries(0))
		_, err := kmsg.NewPtrMetadataRequest().RequestWith(s.ctx, c.SeedBrokers()[0])
		c.Close()
		if err == nil {
			accepted = append(accepted, []string{"plain", "256", "512"}[i])
		} else if !errors.Is(err, kerr.SaslAuthenticationFailed) {
			s.Fatalf("log in as %s: %v", user, err)
		}
	}
	return accepted
}

// upsert sets a password as Kafka's tools do.
func (s *scene) upsert(user, pass string) {
	s.Helper()
	change := kadm.UpsertSCRAM{User: user, Mechanism: kadm.ScramSha512, Iterations: 8192, Password: pass}
	must.Succeed(s, must.Get(s.admin.AlterUserSCRAMs(s.ctx, nil, []kadm.UpsertSCRAM{change}))(s).Error())
}

// decoySalt returns the part of the challenge that follows the nonce, for a user that does not exist.
func (s *scene) decoySalt() string {
	c := s.dial()
	call[*kmsg.SASLHandshakeResponse](c, &kmsg.SASLHandshakeRequest{Mechanism: "SCRAM-SHA-256"})
	r := call[*kmsg.SASLAuthenticateResponse](c, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("n,,n=nobody,r=nonce")})
	_, salt, found := strings.Cut(string(r.SASLAuthBytes), ",s=")
	s.equal("the challenge has a salt", found, true)
	return salt
}

func TestSCRAMFollowsEveryPasswordChange(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t, "--login-throttle=false")
	s := newScene(t, n.Addr("kafka"), "scram")
	command := func(line string) func() {
		return func() {
			result := brokertest.Run(t, "", []string{"FIREMQ_HTTP_URL=" + n.HTTPURL}, strings.Fields(line)...)
			s.equal(line+": "+result.Stderr, result.Code, 0)
		}
	}
	importing := func(document *string) func() {
		return func() { n.API.Call(t, "POST", "/api/definitions", *document) }
	}
	s.equal("the default user", s.mechanisms("guest", "guest"), everyMechanism)
	addUser(t, n, "app", allPermissions)
	exported := n.API.Call(t, "GET", "/api/definitions", nil)
	var stored struct {
		Hash string `json:"password_hash"`
	}
	var other struct{ OK string }
	n.API.Get(t, "/api/users/app", &stored)
	n.API.Get(t, "/api/auth/hash_password/edited", &other)
	edited := strings.Replace(exported, stored.Hash, other.OK, 1)
	plain := `{"users": [{"name": "app", "password": "imported", "tags": ""}]}`

	previous := "secret"
	for _, step := range []struct {
		name           string
		change         func()
		password, want string
	}{
		{"ctl set-tags", command("ctl set-tags app management"), "secret", everyMechanism},
		{"ctl change-password", command("ctl change-password app second"), "second", everyMechanism},
		{"set_user_tags", command("rabbitmqctl set_user_tags app"), "second", everyMechanism},
		{"change_password", command("rabbitmqctl change_password app third"), "third", everyMechanism},
		{"clear_password", command("rabbitmqctl clear_password app"), "third", "[]"},
		{"import of an export", importing(&exported), "secret", everyMechanism},
		{"import with an edited hash", importing(&edited), "edited", "[plain]"},
		{"import of a password", importing(&plain), "imported", everyMechanism},
		{"crash", func() { n.Crash(t) }, "imported", everyMechanism},
		{"AlterUserScramCredentials", func() { s.upsert("app", "salted") }, "salted", "[512]"},
		{"tags of that user", command("ctl set-tags app management"), "salted", "[512]"},
		{"second crash", func() { n.Crash(t) }, "salted", "[512]"},
		{"restart", func() {
			n.Stop(t)
			n.Start(t)
		}, "salted", "[512]"},
		{"clear_password of that user", command("rabbitmqctl clear_password app"), "salted", "[]"},
		{"password after that", command("ctl change-password app last"), "last", everyMechanism},
		{"deletion", command("ctl delete-user app"), "last", "[]"},
	} {
		step.change()
		s.equal(step.name, s.mechanisms("app", step.password), step.want)
		if step.password != previous {
			s.equal("old password after "+step.name, s.mechanisms("app", previous), "[]")
		}
		if step.want == "[plain]" {
			n.AwaitLog(t, `has no SCRAM-SHA-256 credential.*firemq ctl change-password`)
		}
		previous = step.password
	}
	s.equal("keys in the export", strings.Contains(exported, "server_key"), true)
	for _, path := range []string{"/api/users", "/api/users/guest", "/api/users/without-permissions"} {
		s.equal("credentials in "+path, strings.Contains(n.API.Call(t, "GET", path, nil), "scram"), false)
	}
}

// subscribe reads one message over the FireMQ protocol, and returns the command's output.
func (s *scene) subscribe(n *brokertest.Broker, login string) string {
	url := "fire://" + login + "@" + n.Addr("fire") + "?auth=scram-sha-512"
	result := brokertest.Run(s.T, "", []string{"FIREMQ_URL=" + url}, "sub", s.name, "--offset=first", "--count=1")
	return result.Stdout + result.Stderr
}

func TestSCRAMOutsideKafka(t *testing.T) {
	t.Parallel()
	const noPlain = "--auth-mechanisms=ANONYMOUS,SCRAM-SHA-512"
	for flags, fixes := range map[string]map[string]string{ // by refused user
		"":                                      {"kafka": "all"},
		"--auth-fire-scram=all":                 {},
		noPlain:                                 {"kafka": "all", "app": "ordinary"},
		noPlain + " --auth-fire-scram=ordinary": {"kafka": "all"},
		noPlain + " --auth-fire-scram=all":      {},
	} {
		for _, user := range []string{"kafka", "app"} {
			t.Run(user+" "+flags, func(t *testing.T) {
				n := startFireMQ(t, strings.Fields(flags)...)
				s := newScene(t, n.Addr("kafka"), "payroll")
				addUser(t, n, user, allPermissions)
				s.upsert("kafka", "secret")
				s.create(1)
				s.produce(0, "salary", scram512(user, "secret"))

				output := s.subscribe(n, user+":secret")
				fix, refused := fixes[user]
				s.equal("a message in "+output, strings.Contains(output, "salary"), !refused)
				if refused {
					n.AwaitLog(t, "login refused.*valid only for Kafka.*--auth-fire-scram "+fix)
					s.equal("output with a wrong password", s.subscribe(n, user+":wrong"), output)
				}
			})
		}
	}
}

func TestSCRAMSurvivesAFailover(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	leader := c.Leader(t)
	survivors := c.Without(leader)
	s := newScene(t, survivors[0].Addr("kafka"), "scram")
	s.upsert("salted", "secret")
	leader.API.Call(t, "PUT", "/api/permissions/%2F/salted", allPermissions)
	salt := s.decoySalt()
	leader.Kill()
	s = newScene(t, survivors.Leader(t).Addr("kafka"), s.name)
	s.equal("the default user", s.mechanisms("guest", "guest"), everyMechanism)
	s.equal("a user from Kafka's API", s.mechanisms("salted", "secret"), "[512]")
	s.equal("the salt of an unknown user", s.decoySalt(), salt)
}

func TestSCRAMCanBeDisabled(t *testing.T) {
	t.Parallel()
	s := newScene(t, startFireMQ(t, "--auth-mechanisms=SCRAM-SHA-512").Addr("kafka"), "scram")
	s.wantError("SCRAM-SHA-256", s.roundTrip(scram256("guest", "guest")), kerr.UnsupportedSaslMechanism)
	s.wantError("SCRAM-SHA-512", s.roundTrip(scram512("guest", "guest")), nil)
}

func TestInteropSCRAM(t *testing.T) {
	n := startFireMQ(t, "--anonymous-user=none")
	s := newScene(t, n.Addr("kafka"), "scram")
	const pass = "pä,ss=ª" // SASLprep would change the last letter
	n.API.Call(t, "PUT", "/api/users/app", map[string]string{"password": pass, "tags": "administrator"})
	n.API.Call(t, "PUT", "/api/permissions/%2F/app", allPermissions)
	java := func(mechanism, user, pass string) string {
		return " --command-config " + writeFile(t, []byte("security.protocol=SASL_PLAINTEXT\nsasl.mechanism="+mechanism+
			"\nsasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required "+
			`username="`+user+`" password="`+strings.NewReplacer("ä", `\u00e4`, "ª", `\u00aa`).Replace(pass)+`";`))
	}
	admin := java("SCRAM-SHA-256", "app", pass)
	addUser(t, n, "rotated", allPermissions)
	s.runTools([]toolStep{
		{"topics --create --topic scram" + admin, `Created`},
		{"! topics --list" + java("SCRAM-SHA-256", "app", "wrong"), `SaslAuthenticationException.*login refused`},
		{"configs --alter --user rotated --add-config SCRAM-SHA-512=[password=new]" + admin, `Completed`},
		{"topics --list" + java("SCRAM-SHA-512", "rotated", "new"), `^scram\n$`},
		{"! configs --describe --user app" + java("SCRAM-SHA-512", "rotated", "new"), `needs the tag administrator`},
	})
	for _, mechanism := range []string{"SCRAM-SHA-256", "SCRAM-SHA-512"} {
		out := s.run(exec.CommandContext(s.ctx, brokertest.Need(t, "/usr/bin/kcat"), "-b", s.addr, "-L", "-X", "security.protocol=SASL_PLAINTEXT",
			"-X", "sasl.mechanism="+mechanism, "-X", "sasl.username=app", "-X", "sasl.password="+pass), "")
		s.equal("kcat with "+mechanism, strings.Contains(out, `topic "scram"`), true)
	}
}
