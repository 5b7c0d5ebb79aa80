package rabbitconf

import (
	"cmp"
	"path/filepath"

	"github.com/firemq/firemq/internal/shell"
)

const (
	// HomeVariable names RabbitMQ's home directory. The replacement image sets it, so that every
	// command there uses RabbitMQ's default location.
	HomeVariable = "FIREMQ_RABBITMQ_HOME"
	// Subdirectory keeps FireMQ's files apart from RabbitMQ's. Unlike RabbitMQ's node directory it has
	// no host name, which changes with each container.
	Subdirectory = "firemq"
)

func (l *loader) dataIsDecided() bool {
	_, named := l.Own("data")
	ephemeral, _ := l.Own("ephemeral")
	return named || ephemeral == "true"
}

// locateData puts the data directory inside the one that RabbitMQ would use.
func (l *loader) locateData() {
	if l.dataIsDecided() {
		return
	}
	home, from := l.Env(HomeVariable), l
	if home != "" && l.path(scriptVariable, scriptName) == "" {
		// Only rabbitmq-server reads /etc/rabbitmq, but the other commands must find its directory.
		from = newLoader(l.Sources)
		from.Dir = l.Env("SYS_PREFIX") + "/etc/rabbitmq"
		from.loadScript()
		defer func() { l.Errors = append(l.Errors, from.Errors...) }()
	}
	for _, name := range []string{"RABBITMQ_MNESIA_DIR", "RABBITMQ_MNESIA_BASE"} {
		if dir := from.env(name); dir != "" {
			place := environment
			if l.Env(name) == "" {
				place = from.script[name].place
			}
			l.set("data", filepath.Join(dir, Subdirectory), entry{key: name, place: place})
			return
		}
	}
	if home != "" {
		l.set("data", filepath.Join(home, "mnesia", Subdirectory), entry{key: HomeVariable, place: environment})
	}
}

const dataIsElsewhere = "--data or --ephemeral decides where FireMQ keeps all data"

func reportDataVariable(l *loader, e entry) verdict {
	switch used := l.Settings["data"].Key; {
	case l.dataIsDecided():
		return verdict{Irrelevant, dataIsElsewhere}
	case used != e.key:
		return verdict{Irrelevant, cmp.Or(used, "the default") + " gives the data directory"}
	}
	return verdict{Applied, "sets --data"}
}

// requireDataDirectory refuses a path for a part of the data, since it may be the only volume.
func requireDataDirectory(l *loader, _ entry) verdict {
	switch {
	case l.dataIsDecided():
		return verdict{Irrelevant, dataIsElsewhere}
	case l.HasImageData:
		return verdict{Irrelevant, "FireMQ keeps all data in its existing directory"}
	}
	return refuse("FireMQ keeps all data in one directory of its own; name it with --data, or keep the default with %s",
		shell.Join("--data", cmp.Or(l.Settings["data"].Text, "firemq-data")))
}
