//go:build unix

package main

import (
	"os"
	"path/filepath"
	"testing"
)

func (d *deployment) expectFile(name, want string) {
	d.t.Helper()
	got, err := os.ReadFile(filepath.Join(d.env["SYS_PREFIX"], name))
	if err != nil || string(got) != want {
		d.t.Fatalf("%s: %q, %v; want %q", name, got, err, want)
	}
}

func TestPluginFile(t *testing.T) {
	const file = "etc/rabbitmq/enabled_plugins"
	d := newDeployment(t)
	d.env["FIREMQ_HTTP"] = "127.0.0.1:1"
	d.expect("rabbitmq-plugins enable rabbitmq_shovel", 0, "not needed")
	d.expect("rabbitmq-plugins is_enabled --offline rabbitmq_shovel", 0, "is enabled by default")
	d.expect("rabbitmq-plugins enable rabbitmq_mqtt", 69, "set RABBITMQ_ENABLED_PLUGINS_FILE")
	d.write("etc/rabbitmq/rabbitmq.conf", "")
	d.expect("rabbitmq-plugins enable --offline rabbitmq_web_mqtt", 0, "(?s)enabled:\n  rabbitmq_mqtt\n.*at the next start")
	d.expectFile(file, "[rabbitmq_management,rabbitmq_prometheus,rabbitmq_web_mqtt].\n")
	d.expect("rabbitmq-plugins list mqtt", 0, `(?s)not reached.*\[e \] rabbitmq_mqtt .*\[E \] rabbitmq_web_mqtt `)
	d.expect("rabbitmq-plugins -q list -e -m stomp|mqtt", 0, "^rabbitmq_mqtt\nrabbitmq_web_mqtt\n$")
	d.expect("rabbitmq-plugins is_enabled --offline rabbitmq_mqtt", 0, "is enabled in")
	d.expect("rabbitmq-plugins is_enabled --offline rabbitmq_stomp", 69, "is not enabled")
	d.expect("rabbitmq-plugins is_enabled --offline rabbitmq_shovel", 69, "is not enabled")
	d.expect("rabbitmq-plugins disable rabbitmq_mqtt", 0, "disabled:\n  rabbitmq_mqtt\n  rabbitmq_web_mqtt\n")
	d.expect("rabbitmq-plugins enable --online rabbitmq_stomp", 69, "cannot be reached")
	d.expect("rabbitmq-plugins enable --online --offline rabbitmq_stomp", 64, "both")
	d.expect("rabbitmq-plugins enable rabbitmq_stomp rabbitmq_mqqt", 69, "does not support the plugin rabbitmq_mqqt")
	d.expect("rabbitmq-plugins enable rabbitmq_stomp,cowboy", 69, "does not support")
	d.expect("rabbitmq-plugins enable rabbitmq_trust_store", 69, "ssl_options.cacertfile")
	d.expectFile(file, "[rabbitmq_management,rabbitmq_prometheus].\n")
	d.expect("rabbitmq-plugins set rabbitmq_peer_discovery_k8s cowboy rabbitmq_top", 0, "warning: rabbitmq_top has no effect")
	d.expectFile(file, "[cowboy,rabbitmq_peer_discovery_k8s,rabbitmq_top].\n")
	d.expect("rabbitmq-plugins disable --all", 0, "written")
	d.expectFile(file, "[].\n")

	d.write(file, "[rabbitmq_mqtt")
	d.expect("rabbitmq-plugins enable rabbitmq_stomp", 69, "enabled_plugins:1")
	d.write("etc/rabbitmq/rabbitmq-env.conf", "ENABLED_PLUGINS_FILE="+d.env["SYS_PREFIX"]+"/other")
	d.write("other", "% a comment\n['third-party'].")
	d.expect("rabbitmq-plugins enable rabbitmq_stomp", 0, "written")
	d.expectFile("other", "[rabbitmq_stomp,'third-party'].\n")
	d.env["RABBITMQ_ENABLED_PLUGINS"] = "rabbitmq_mqtt"
	d.expect("rabbitmq-plugins enable rabbitmq_stream", 69, "RABBITMQ_ENABLED_PLUGINS overrides")
}

func TestPluginsOfRunningBroker(t *testing.T) {
	d := newDeployment(t)
	d.write("plugins", "[rabbitmq_management].")
	d.env["RABBITMQ_ENABLED_PLUGINS_FILE"] = filepath.Join(d.env["SYS_PREFIX"], "plugins")
	d.write("etc/rabbitmq/rabbitmq.conf", "mqtt.listeners.tcp.1 = 127.0.0.1:0")
	d.launch("rabbitmq-server")
	d.expect("rabbitmq-plugins -q set rabbitmq_peer_discovery_k8s rabbitmq_management", 0, `^Plugin configuration written to \S+\n$`)
	d.expect("rabbitmq-plugins is_enabled rabbitmq_peer_discovery_k8s", 0, "is enabled on node")
	d.expect("rabbitmq-plugins enable rabbitmq_mqtt rabbitmq_event_exchange", 0, "Restart it .* rabbitmq_event_exchange, rabbitmq_mqtt")
	d.expect("rabbitmq-plugins enable --online rabbitmq_mqtt", 69, "Restart it")
	d.expect("rabbitmq-plugins is_enabled rabbitmq_mqtt", 69, "is not enabled")
	d.Process.Kill()
	d.Wait()
	d.launch("rabbitmq-server")
	d.expect("rabbitmq-plugins is_enabled rabbitmq_mqtt rabbitmq_event_exchange", 0, "are enabled")
	d.expect("rabbitmq-plugins -q enable --online rabbitmq_mqtt", 0, "^Plugin configuration unchanged.\n$")
	d.expect("rabbitmq-plugins disable rabbitmq_mqtt", 0, "Restart it")
}
