package server

import (
	"strings"
	"testing"
)

func TestDataDirectoryFromRabbitMQ(t *testing.T) {
	const (
		image   = "FIREMQ_RABBITMQ_HOME=home "
		earlier = "home/firemq/node.json"
		script  = "etc/rabbitmq/rabbitmq-env.conf"
	)
	for name, c := range map[string]struct {
		env           string
		files         []string // names and contents
		want, refusal string
	}{
		"default":                {want: "firemq-data"},
		"image":                  {env: image, want: "home/mnesia/firemq"},
		"base":                   {env: "RABBITMQ_MNESIA_BASE=b", want: "b/firemq"},
		"directory before base":  {env: image + "RABBITMQ_MNESIA_BASE=b RABBITMQ_MNESIA_DIR=d", want: "d/firemq"},
		"script":                 {env: image, files: []string{script, "MNESIA_BASE=s"}, want: "s/firemq"},
		"variable before script": {env: image + "RABBITMQ_MNESIA_BASE=b", files: []string{script, "MNESIA_BASE=s"}, want: "b/firemq"},
		"computed in the script": {env: image, files: []string{script, "MNESIA_BASE=$(pwd)"}, refusal: "RABBITMQ_MNESIA_BASE is unknown"},
		"explicit":               {env: image + "FIREMQ_DATA=own", files: []string{earlier, "", script, "MNESIA_BASE=$(pwd)"}, want: "own"},
		"settings file":          {env: image, files: []string{"firemq.toml", "[storage]\ndata = 'own'"}, want: "own"},
		"part of the data":       {env: image + "RABBITMQ_QUORUM_DIR=q", refusal: "--data home/mnesia/firemq"},

		"earlier image":          {env: image, files: []string{earlier, ""}, want: "home/firemq"},
		"earlier, with paths":    {env: image + "RABBITMQ_MNESIA_BASE=b RABBITMQ_QUORUM_DIR=q", files: []string{earlier, ""}, want: "home/firemq"},
		"earlier, settings file": {env: image, files: []string{earlier, "", "firemq.toml", "[storage]\ndata = 'own'"}, want: "home/firemq"},
		"earlier, same place":    {env: image + "RABBITMQ_MNESIA_BASE=home", files: []string{earlier, ""}, want: "home/firemq"},
		"earlier, failed start":  {env: image, files: []string{"home/firemq/firemq.lock", ""}, want: "home/mnesia/firemq"},
		"earlier, on a host":     {env: "RABBITMQ_MNESIA_BASE=b", files: []string{"firemq-data/node.json", ""}, want: "firemq-data"},
		"both": {env: image, files: []string{earlier, "", "home/mnesia/firemq/node.json", ""},
			refusal: "home/firemq is the default of earlier releases, and home/mnesia/firemq is the configured one"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(etc(t, c.files...))
			env := environment(strings.Fields(strings.ReplaceAll("SYS_PREFIX=. "+c.env, "=", " "))...)
			// Only rabbitmq-server has a RabbitMQDir. The other commands must agree with it.
			for _, from := range []Sources{{Env: env, RabbitMQDir: "etc/rabbitmq"}, {Env: env}} {
				if c.refusal != "" {
					wantError(t, from, c.refusal)
				} else if got := mustResolve(t, from).Options.Data; got != c.want {
					t.Errorf("RabbitMQDir %q: the data directory is %s, want %s", from.RabbitMQDir, got, c.want)
				}
			}
		})
	}
}
