package server

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/internal/cluster"
	"github.com/firemq/firemq/internal/jsonobject"
	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/mgmt"
)

// createDefaultVHost replaces the empty "/" of a new broker with Options.DefaultVHost.
func (s *Server) createDefaultVHost(b *broker.Broker) error {
	name := cmp.Or(s.opt.DefaultVHost, "/")
	if !b.HasVHost("/") {
		return nil
	}
	if e := b.Usage().Prepare(quota.VHost, b.Usage().DefaultLimits(name)); e != nil {
		return fmt.Errorf("create default vhost %q: %s", name, e.Text)
	}
	if name == "/" {
		b.ApplyVHostDefaults(name)
		return nil
	}
	b.AddVHost(name)
	if e := b.DeleteVHostWithReview("/", &broker.Review{Permanent: true}); e != nil {
		return fmt.Errorf("create default vhost %q: %s", name, e.Text)
	}
	return nil
}

func (s *Server) setClusterName(b *broker.Broker) {
	if name := s.opt.ClusterName; name != "" && name != b.ClusterName() {
		b.SetGlobal("cluster_name", jsonobject.Encode(name))
	}
}

// provisionUser creates the default user on a broker that needs it.
func (s *Server) provisionUser(in *instance, fresh, imported bool) error {
	users, name := in.broker.Users(), s.opt.DefaultUser
	_, exists := users.User(name)
	empty := len(users.Users()) == 0
	switch {
	case exists || !fresh && !empty:
		return nil
	case imported && !empty: // imported users replace it, unlike those of Rules.NewVHosts
		s.log.Info("default user not created, because the imported definitions have users", "user", name)
		return nil
	case s.opt.noDefaultUser:
		if imported {
			s.log.Warn("default user not created, because RabbitMQ's configuration names definitions to load; "+
				"they have no user, so add one there or with firemq ctl add-user", "user", name)
		}
		return nil
	}
	const notice = "the definitions have no user, so the default user was created"
	if !fresh {
		s.log.Warn(notice, "user", name)
	}
	if in.dir != nil && in.recovery.Queues > 0 {
		in.dir.Notices = append(in.dir.Notices, notice)
	}
	if err := s.createDefaultUser(in.broker); err != nil {
		return fmt.Errorf("create user '%s': %w", name, err)
	}
	return nil
}

func (s *Server) createDefaultUser(b *broker.Broker) error {
	o, users := &s.opt, b.Users()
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
	if e := b.CheckPassword(o.DefaultPass); e != nil {
		return fmt.Errorf("%s; set another with --default-pass", e.Text)
	}
	if err := users.AddUser(o.DefaultUser, o.DefaultPass, tags...); err != nil {
		return err
	}
	for _, p.VHost = range b.VHosts() {
		if _, err := users.SetPermissions(p); err != nil {
			return err
		}
	}
	b.UsersChanged(o.DefaultUser)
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
			path := filepath.Join(dir, e.Name())
			if !isRabbitMQData(path) {
				continue
			}
			content, err := os.ReadDir(path)
			// Under the name rabbitmq-server, this broker has already written its PID file there.
			isData := func(e os.DirEntry) bool { return filepath.Ext(e.Name()) != ".pid" }
			if slices.ContainsFunc(content, isData) || os.IsPermission(err) {
				s.log.Warn("RABBITMQ DATA FOUND AND NOT LOADED: FireMQ cannot read its queues, messages "+
					"or users, and leaves the files unchanged; start RabbitMQ on this volume to export "+
					"the definitions and drain the queues", "rabbitmq_data", path, "firemq_data", data)
				return
			}
		}
	}
}

// isRabbitMQData recognizes RabbitMQ's base directory, a node's directory, and the message stores in it.
func isRabbitMQData(path string) bool {
	const stores = "msg_stores"
	name := filepath.Base(path)
	if strings.Contains(name, "@") {
		_, err := os.Stat(filepath.Join(path, stores))
		return err == nil || strings.HasPrefix(name, "rabbit@")
	}
	return name == "mnesia" || name == stores
}

// importHash is the global parameter that identifies the last import, named as in RabbitMQ.
const importHash = "imported_definition_hash_value"

// importFile loads the definitions of Options.Import and waits until they are on disk. It comes before the first
// user is made: definitions with users need no other.
func (s *Server) importFile(b *broker.Broker, failed <-chan struct{}) error {
	name := s.opt.Import
	if name == "" {
		return nil
	}
	document, err := jsonobject.ReadPath(name, func(file string) ([]byte, error) {
		return readFile(file, max(maxDefinitions, int64(mgmt.MaxDefinitions(s.Resources().MemoryLimit))))
	})
	if err != nil {
		if p, ok := errors.AsType[*fs.PathError](err); ok {
			err = p.Err
		}
		return fmt.Errorf("definitions file %s cannot be read: %w; name another with --import", name, err)
	}
	hash := jsonobject.Encode(fmt.Sprintf("%x", sha256.Sum256(document)))
	if s.opt.ImportIfChanged && bytes.Equal(b.Globals()[importHash], hash) {
		s.log.Info("definitions not imported: they have not changed", "file", name)
		return nil
	}
	warnings, err := mgmt.Import(b, document, "")
	if err != nil {
		return fmt.Errorf("definitions file %s was not imported: %w; correct it, or start without --import", name, err)
	}
	for _, w := range warnings {
		warnAlways(s.log, "definitions: "+w, "file", name)
	}
	if s.opt.ImportIfChanged {
		b.SetGlobal(importHash, hash)
	} else if b.Globals()[importHash] != nil {
		b.DeleteGlobal(importHash)
	}
	select {
	case <-b.Settled():
	case <-failed:
		return cmp.Or(s.Err(), cluster.ErrNotLeader)
	}
	s.log.Info("definitions imported", "file", name)
	return nil
}
