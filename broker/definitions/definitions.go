// Package definitions writes and reads the broker's durable state, messages excepted, as
// RabbitMQ's definitions JSON, so that it can be read, backed up, and imported by
// either broker. What only FireMQ needs stands under the key "firemq", which others ignore.
package definitions

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/provenance"
	"github.com/firemq/firemq/broker/internal/trash"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/route"
)

// Format is the version of the data directory's layout, in node.json.
const Format = dataformat.Current

// level is the RabbitMQ version whose definitions format this is.
const level = broker.RabbitMQVersion

// file is the JSON document.
type file struct {
	RabbitVersion    string                     `json:"rabbit_version"`
	RabbitMQVersion  string                     `json:"rabbitmq_version"`
	ProductName      string                     `json:"product_name"`
	Users            []user                     `json:"users"`
	VHosts           []vhost                    `json:"vhosts"`
	Permissions      []api.Permission           `json:"permissions"`
	TopicPermissions []api.TopicPermission      `json:"topic_permissions"`
	Parameters       []api.Parameter            `json:"parameters"`
	GlobalParameters []api.GlobalParameter      `json:"global_parameters"`
	Policies         []policyDef                `json:"policies"`
	Queues           []queue                    `json:"queues"`
	Exchanges        []api.ExchangeDefinition   `json:"exchanges"`
	Bindings         []api.BindingDefinition    `json:"bindings"`
	KafkaTopics      []api.KafkaTopicDefinition `json:"kafka_topics,omitempty"`
	KafkaACLs        []api.KafkaACL             `json:"kafka_acls,omitempty"`
	FireMQ           *own                       `json:"firemq,omitempty"`
}

// user also accepts the empty array that RabbitMQ writes for no limits.
type user struct {
	api.User
	Limits limits `json:"limits"`
}

// limits is an object; RabbitMQ writes an empty array for none at times.
type limits map[string]int

func (l *limits) UnmarshalJSON(p []byte) error {
	if bytes.Equal(p, []byte("[]")) || bytes.Equal(p, []byte("{}")) {
		*l = nil
		return nil
	}
	return json.Unmarshal(p, (*map[string]int)(l))
}

func (l limits) MarshalJSON() ([]byte, error) {
	if l == nil {
		return []byte("{}"), nil
	}
	return json.Marshal(map[string]int(l))
}

type queue struct {
	Name       string         `json:"name"`
	VHost      string         `json:"vhost"`
	Durable    bool           `json:"durable"`
	AutoDelete bool           `json:"auto_delete"`
	Arguments  map[string]any `json:"arguments"`
}

// own ties the document to the journal beside it.
type own struct {
	Position    uint64       `json:"journal_position"`
	NextQueueID uint64       `json:"next_queue_id"`
	Queues      []queueID    `json:"queues"`
	Directory   string       `json:"directory,omitempty"`
	Checksum    string       `json:"checksum,omitempty"`
	Reviewed    []auth.Grant `json:"reviewed_permissions,omitempty"`
	Bound       [][2]string  `json:"bound_exchanges,omitempty"`

	Deleted []catalog.Deleted `json:"deleted,omitempty"`
	// Provenance is not part of the checksum, because release 0.4.0 must compute the same one.
	Provenance *provenance.Record `json:"provenance,omitempty"`

	LastTrashID uint64      `json:"last_trash_id,omitempty"`
	TrashLosses []trash.Row `json:"trash_losses,omitempty"`

	// Args holds the arguments of exchanges, queues and bindings as field tables, in
	// their order here: JSON alone loses the types of numbers.
	ExchangeArgs, QueueArgs, BindingArgs [][]byte
}

type queueID struct {
	VHost string `json:"vhost"`
	Name  string `json:"name"`
	ID    uint64 `json:"id"`
	User  string `json:"user,omitempty"`

	Paused  bool `json:"paused,omitempty"`
	Grouped bool `json:"grouped,omitempty"`
}

// Encode writes s to w, an object at a time: there may be many, and what they are encoded with takes memory.
func Encode(w io.Writer, s *broker.Snapshot) error {
	slices.Sort(s.VHosts)
	exchanges := slices.Concat(s.Exchanges, s.NonDurableExchanges)
	for i := range exchanges {
		exchanges[i].Durable = i < len(s.Exchanges)
		exchanges[i].Exchange = catalog.ToStored(exchanges[i].Exchange)
	}
	slices.SortFunc(exchanges, func(a, b broker.ExchangeDef) int {
		return compare(a.VHost, b.VHost, a.Name, b.Name)
	})
	slices.SortFunc(s.Queues, func(a, b broker.QueueDef) int { return compare(a.VHost, b.VHost, a.Name, b.Name) })
	slices.SortFunc(s.Bindings, func(a, b route.Binding) int {
		return compare(a.VHost, b.VHost, a.Source, b.Source, a.Dest, b.Dest, a.Key, b.Key)
	})
	d := newDocument(w)
	d.value("rabbit_version", level)
	d.value("rabbitmq_version", level)
	d.value("product_name", "FireMQ")
	listOf(d, "users", s.Users.Users, userWithSCRAM)
	listOf(d, "vhosts", s.VHosts, func(v *string) vhost {
		return vhost{Name: *v, Metadata: metadata(s.VHostMeta[*v]), Tracing: s.VHostMeta[*v].Tracing}
	})
	listOf(d, "permissions", s.Users.Permissions, func(p *auth.Permission) api.Permission { return api.Permission(*p) })
	listOf(d, "topic_permissions", s.Users.Topics, func(p *auth.TopicPermission) api.TopicPermission { return api.TopicPermission(*p) })
	parameters := Parameters(s.Policies, func(v string) broker.Limits { return s.VHostLimits[v] }, s.VHosts, "")
	listOf(d, "parameters", AppendParameters(parameters, s.Parameters, s.VHosts, ""), as)
	listOf(d, "global_parameters", Globals(s.Globals), as)
	listOf(d, "policies", Policies(s.Policies, s.VHosts, false), as)
	listOf(d, "queues", s.Queues, func(q *broker.QueueDef) queue {
		return queue{q.Name, q.VHost, true, q.AutoDelete, arguments(q.Args)}
	})
	listOf(d, "exchanges", exchanges, func(x *broker.ExchangeDef) api.ExchangeDefinition {
		return exchangeOf(x.VHost, x.Exchange)
	})
	listOf(d, "bindings", s.Bindings, bindingOf)
	if len(s.Topics) > 0 {
		slices.SortFunc(s.Topics, func(a, b broker.TopicDef) int { return compare(a.VHost, b.VHost, a.Name, b.Name) })
		listOf(d, topicsSection, s.Topics, topicOf)
	}
	if len(s.ACLs) > 0 {
		rowsOf(d, aclsSection, storedACLs(s))
	}
	d.object("firemq")
	d.value("journal_position", s.Position)
	d.value("next_queue_id", s.NextQueueID)
	o := own{Directory: s.Directory, Position: s.Position, NextQueueID: s.NextQueueID, Queues: make([]queueID, len(s.Queues))}
	for i, q := range s.Queues {
		o.Queues[i] = queueID{q.VHost, q.Name, q.ID, q.User, q.Paused, q.Grouped}
	}
	listOf(d, "queues", o.Queues, as)
	if o.Directory != "" {
		d.value("directory", o.Directory)
	}
	o.Deleted = s.Deleted
	if len(o.Deleted) > 0 {
		rowsWith(d, "deleted", slices.Values(o.Deleted), catalog.Deleted.Row) // catalog.DecodeSaved needs this layout
	}
	if s.Trash.LastID != 0 {
		d.value("last_trash_id", s.Trash.LastID)
	}
	if len(s.Trash.Rows) > 0 {
		rowsOf(d, "trash_losses", slices.Values(s.Trash.Rows))
	}
	if s.Provenance != nil {
		d.value("provenance", s.Provenance)
	}
	d.value("checksum", o.checksum())
	if len(s.Users.Reviewed) > 0 {
		listOf(d, "reviewed_permissions", s.Users.Reviewed, as)
	}
	if len(s.BoundExchanges) > 0 {
		slices.SortFunc(s.BoundExchanges, func(a, b [2]string) int { return slices.Compare(a[:], b[:]) })
		listOf(d, "bound_exchanges", s.BoundExchanges, as)
	}
	listOf(d, "ExchangeArgs", exchanges, func(x *broker.ExchangeDef) []byte { return encoded(x.Args) })
	listOf(d, "QueueArgs", s.Queues, func(q *broker.QueueDef) []byte { return encoded(q.Args) })
	listOf(d, "BindingArgs", s.Bindings, func(r *route.Binding) []byte { return encoded(r.Args) })
	d.end()
	d.end()
	return d.close()
}

// as is an object that is written as it is.
func as[T any](v *T) T { return *v }

func encoded(t table.Table) []byte { return table.Append(nil, t) }

func orEmpty[T any](s []T) []T {
	if s == nil {
		return []T{}
	}
	return s
}

// compare orders by the first pair that differs.
func compare(pairs ...string) int {
	for i := 0; i < len(pairs); i += 2 {
		if c := strings.Compare(pairs[i], pairs[i+1]); c != 0 {
			return c
		}
	}
	return 0
}

var noArguments = map[string]any{} // which nobody writes to

func arguments(t table.Table) map[string]any {
	if len(t) == 0 {
		return noArguments
	}
	m := t.Map()
	finite(m)
	return m
}

// Decode reads a document written by Encode or exported by RabbitMQ.
func Decode(p []byte) (broker.Snapshot, error) {
	var f file
	d := json.NewDecoder(bytes.NewReader(p))
	d.UseNumber()
	if err := d.Decode(&f); err != nil {
		return broker.Snapshot{}, err
	}
	s := broker.Snapshot{Globals: globalsOf(f.GlobalParameters)}
	o := f.FireMQ
	if o == nil {
		o = &own{}
	}
	s.Position, s.NextQueueID = o.Position, o.NextQueueID
	s.Directory, s.Unverified = o.Directory, o.Checksum != o.checksum()
	exchangeArgs, bindingArgs := typedArguments{encoded: o.ExchangeArgs}, typedArguments{encoded: o.BindingArgs}
	f.users(&s.Users)
	s.Users.Reviewed = o.Reviewed
	s.BoundExchanges = o.Bound
	s.Deleted = o.Deleted
	s.Trash = trash.Notes{LastID: o.LastTrashID, Rows: o.TrashLosses}
	s.Provenance = o.Provenance
	for _, v := range f.VHosts {
		s.VHosts = append(s.VHosts, v.Name)
		if m := v.meta(); !m.Empty() {
			if s.VHostMeta == nil {
				s.VHostMeta = make(map[string]broker.VHostMeta)
			}
			s.VHostMeta[v.Name] = m
		}
	}
	if err := f.policies(&s); err != nil {
		return s, err
	}
	for i, x := range f.Exchanges {
		args, err := exchangeArgs.resolve(x.Arguments, i)
		if err != nil {
			return s, fmt.Errorf("exchange '%s' in vhost '%s': arguments: %w", x.Name, x.VHost, err)
		}
		stored := broker.ExchangeDef{VHost: x.VHost, Exchange: broker.Exchange{
			Name: x.Name, Type: x.Type, Durable: x.Durable, AutoDelete: x.AutoDelete, Internal: x.Internal, Args: args}}
		stored.Exchange = catalog.FromStored(stored.Exchange)
		if x.Durable {
			s.Exchanges = append(s.Exchanges, stored)
		} else {
			s.NonDurableExchanges = append(s.NonDurableExchanges, stored)
		}
	}
	if err := f.queues(&s, o); err != nil {
		return s, err
	}
	for i, r := range f.Bindings {
		args, err := bindingArgs.resolve(r.Arguments, i)
		if err != nil {
			return s, fmt.Errorf("binding of '%s' in vhost '%s': arguments: %w", r.Destination, r.VHost, err)
		}
		s.Bindings = append(s.Bindings, route.Binding{
			VHost: r.VHost, Source: r.Source, ToExchange: r.DestinationType == "exchange", Dest: r.Destination, Key: r.RoutingKey, Args: args})
	}
	for _, t := range f.KafkaTopics {
		s.Topics = append(s.Topics, topicDef(t))
	}
	err := f.acls(&s)
	return s, err
}

// maxBytes is more than the topology of any broker takes: a larger file is something else.
const maxBytes = 4 << 30

// Load reads the file that Save wrote; there is none: the snapshot is empty.
func Load(fsys vfs.FS, path string) (broker.Snapshot, error) {
	p, err := vfs.ReadFile(fsys, path, maxBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return broker.Snapshot{}, nil
	}
	if err != nil {
		return broker.Snapshot{}, fmt.Errorf("read %s: %w", path, err)
	}
	s, err := Decode(p)
	if err != nil {
		return s, fmt.Errorf("%s is damaged: %w", path, err)
	}
	return s, nil
}

// Save replaces the file as a whole: whoever reads it after a crash finds the old or the new one.
func Save(fsys vfs.FS, path string, s *broker.Snapshot) error {
	return vfs.WriteFileFrom(fsys, path, func(w io.Writer) error { return Encode(w, s) })
}

// CheckFormat reads node.json, or writes it for a new directory. A newer format is refused.
func CheckFormat(fsys vfs.FS, path string) error {
	format, err := ReadFormat(fsys, path)
	if err == nil && format == 0 {
		return WriteFormat(fsys, path)
	}
	return err
}

// ReadFormat returns the format in node.json, or 0 if there is no such file. A newer format is refused.
func ReadFormat(fsys vfs.FS, path string) (int, error) {
	marker, err := ReadMarker(fsys, path)
	return marker.Format, err
}

// ReadMarker is ReadFormat for the whole file. Its type is internal to FireMQ.
func ReadMarker(fsys vfs.FS, path string) (dataformat.Marker, error) {
	p, err := vfs.ReadFile(fsys, path, maxBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return dataformat.Marker{}, nil
	}
	if err != nil {
		return dataformat.Marker{}, fmt.Errorf("read %s: %w", path, err)
	}
	var n dataformat.Marker
	if err := json.Unmarshal(p, &n); err != nil || n.Format < 1 {
		return dataformat.Marker{}, fmt.Errorf("%s has no format version: this is not a FireMQ data directory, or the file is damaged; choose another with --data", path)
	}
	if n.Format == dataformat.ClusterNode || n.Format == dataformat.LegacyClusterNode {
		return dataformat.Marker{}, errors.New("the data directory belongs to a cluster node; start it with its cluster settings")
	}
	if n.Format > dataformat.Newest {
		return dataformat.Marker{}, fmt.Errorf("the data directory has format %d and this version reads up to %d: start the newer version that wrote it", n.Format, dataformat.Newest)
	}
	return n, nil
}

// WriteFormat records the current format in node.json, after which older releases refuse the
// directory.
func WriteFormat(fsys vfs.FS, path string) error {
	stored, _ := ReadMarker(fsys, path) // an unreadable file is replaced
	return WriteMarker(fsys, path, stored.Raise(min(Format, vfs.ReadableFormat(fsys))))
}

// WriteMarker is WriteFormat for a given content.
func WriteMarker(fsys vfs.FS, path string, marker dataformat.Marker) error {
	content := marker.Encode()
	err := vfs.WriteFile(fsys, path, content)
	if !vfs.Full(err) {
		return err
	}
	// A broker must start on a full disk so that consumers can free space. Changing the number in
	// place is atomic and needs no new block.
	f, openErr := fsys.OpenWrite(path)
	if openErr != nil {
		return err
	}
	defer f.Close()
	if size, _ := f.Size(); size != int64(len(content)) {
		return err
	}
	if _, err = f.WriteAt(content, 0); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		vfs.DropCache(f) // or the next start would take the new format for durable
		return err
	}
	return nil
}

// users reads users and permissions.
func (f *file) users(d *broker.UserDefs) {
	for _, u := range f.Users {
		d.Users = append(d.Users, auth.User{
			Name: u.Name, Hash: u.PasswordHash, Algorithm: auth.Algorithm(u.HashingAlgorithm), Tags: u.Tags, Limits: u.Limits,
			SCRAM: scramOf(u.SCRAM),
		})
	}
	for _, p := range f.Permissions {
		d.Permissions = append(d.Permissions, auth.Permission(p))
	}
	for _, p := range f.TopicPermissions {
		d.Topics = append(d.Topics, auth.TopicPermission(p))
	}
}
