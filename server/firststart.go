package server

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"

	"github.com/firemq/firemq/broker/auth"
)

// createDefaultVHost replaces the empty "/" of a new broker with Options.DefaultVHost.
func (s *Server) createDefaultVHost() error {
	name := cmp.Or(s.opt.DefaultVHost, "/")
	if name == "/" || !s.broker.HasVHost("/") {
		return nil
	}
	s.broker.AddVHost(name)
	if e := s.broker.DeleteVHost("/"); e != nil {
		return fmt.Errorf("create default vhost %q: %s", name, e.Text)
	}
	return nil
}

func (s *Server) createDefaultUser() error {
	o, users := &s.opt, s.broker.Users()
	tags := o.DefaultTags
	if tags == nil {
		tags = []string{"administrator"}
	}
	p := auth.Permission{
		User: o.DefaultUser, Configure: cmp.Or(o.DefaultConfigure, ".*"),
		Write: cmp.Or(o.DefaultWrite, ".*"), Read: cmp.Or(o.DefaultRead, ".*"),
	}
	if err := p.Validate(); err != nil {
		return err
	}
	if err := users.AddUser(o.DefaultUser, o.DefaultPass, tags...); err != nil {
		return err
	}
	for _, p.VHost = range s.broker.VHosts() {
		if _, err := users.SetPermissions(p); err != nil {
			return err
		}
	}
	s.broker.UsersChanged(o.DefaultUser)
	return nil
}

// parsePermission spells the empty pattern, which grants nothing, as "^$": an empty option means ".*".
func parsePermission(s string) (string, error) {
	p := auth.Permission{Read: cmp.Or(s, "^$")}
	return p.Read, p.Validate()
}

// warnOfRabbitMQData explains the empty queues to an operator who reused RabbitMQ's volume.
func (s *Server) warnOfRabbitMQData(data string) {
	for _, dir := range []string{data, filepath.Join(data, "..")} {
		entries, _ := os.ReadDir(dir)
		for _, e := range entries {
			if node, _ := filepath.Match("rabbit@*", e.Name()); !node && e.Name() != "mnesia" {
				continue
			}
			path := filepath.Join(dir, e.Name())
			if content, err := os.ReadDir(path); len(content) > 0 || os.IsPermission(err) {
				s.log.Warn("RABBITMQ DATA FOUND AND NOT LOADED: FireMQ cannot read its queues, messages "+
					"or users, and leaves the files unchanged; start RabbitMQ on this volume to export "+
					"the definitions and drain the queues", "rabbitmq_data", path, "firemq_data", data)
				return
			}
		}
	}
}
