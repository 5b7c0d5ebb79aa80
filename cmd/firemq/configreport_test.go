package main

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestConfigCheckReportsWhatTheBrokerWouldLoad(t *testing.T) {
	t.Chdir(t.TempDir())
	conf := "default_pass = hunter2\nheartbeat = 5\nlog.console = true\nhipe_compile = true\nqueue_types.stream.enabled = false\n"
	err := os.WriteFile("r.conf", []byte(conf), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	env := map[string]string{"RABBITMQ_CONFIG_FILE": "r.conf", "FIREMQ_HEARTBEAT": "9"}
	got := runWith(t.Context(), env, "", "config", "check")
	report := regexp.MustCompile(`^SOURCE.*\nr.conf:1 +default_pass +applied +sets --default-pass\n.*heartbeat \(overridden\)\n` +
		`.* satisfied .*\n.* irrelevant .*\nr.conf:5 +queue_types.stream.enabled +refused .*\n$`)
	if got.status != exitFailure || !report.MatchString(got.out) || strings.Contains(got.out+got.err, "hunter2") {
		t.Errorf("%+v", got)
	}
	got = runWith(t.Context(), env, "", "config", "check", "--ignore-rabbitmq-keys", "queue_types")
	if got.status != exitOK || !strings.HasSuffix(got.out, "The configuration is valid\n") {
		t.Errorf("%+v", got)
	}
}

func TestConfigCheckIgnoresTheCaseOfTheExtension(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{"a.CONF": "listeners.tcp.1 = localhost:1\n", "b.Config": "[{rabbit, [{heartbeat, 5}]}].\n"} {
		err := os.WriteFile(name, []byte(text), 0o600)
		if err != nil {
			t.Fatal(err)
		}
		got := runWith(t.Context(), nil, "", "config", "check", name)
		if got.status != exitOK {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestConfigHidesSecretsInURLsAndParameters(t *testing.T) {
	for _, setting := range []string{
		"--auth-http-user-url=https://app:hunter2@auth.example/user",
		"--auth-http-user-url=https://app:hunter2%@auth.example/user", // invalid
		"--auth-http-vhost-url=https://hunter2@auth.example/vhost",
		"--auth-http-topic-url=https://auth.example/topic?key=hunter2",
		"--oauth-ui-token-params=client_assertion=hunter2",
	} {
		got := runWith(t.Context(), nil, "", "config", "show", setting)
		name, _, _ := strings.Cut(setting, "=")
		if text := got.out + got.err; strings.Contains(text, "hunter2") || !strings.Contains(text, name) {
			t.Errorf("%s is missing or not hidden: %s", setting, got.err)
		}
	}
}
