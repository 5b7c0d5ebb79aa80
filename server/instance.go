package server

import (
	"cmp"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/datadir"
	"github.com/firemq/firemq/internal/cluster"
	"github.com/firemq/firemq/internal/points"
	"github.com/firemq/firemq/internal/private"
	"github.com/firemq/firemq/session/kafka"
	"github.com/firemq/firemq/session/mqtt"
)

// instance is a broker and what shares its lifetime. A standalone server has one. A cluster node
// opens one for each term in which it leads, and otherwise uses its standby.
type instance struct {
	broker   *broker.Broker
	dir      *datadir.Dir // nil if the broker is in memory
	saver    *saver
	mqtt     *mqtt.Hub
	groups   *kafka.Hub
	recovery Recovery

	backingUp sync.Mutex
	points    atomic.Pointer[points.Writer] // nil without a bucket, and until the instance serves

	// Of a cluster leader.
	term    *cluster.Term
	clients clientSet
}

func (s *Server) brokerOptions() broker.Options {
	o := broker.Options{
		MonotonicTimeouts: s.opt.now == nil, Now: s.opt.now,

		Node: s.reportedName(), NoSync: s.opt.NoSync, NoExtensions: s.opt.NoExtensions, Product: s.opt.Product,
		Compatibility: s.opt.Compatibility, OversizedMessages: s.opt.OversizedMessages, TransferGuard: s.opt.TransferGuard,
		LoopbackUsers: s.opt.LoopbackUsers, Log: s.part("broker"), Codecs: codecs,
		OnStall: s.alarms.stalled, OnGrowth: s.alarms.poke, Login: s.login, Audit: s.part(auditModule),
		LinkBacklogs: s.links.Backlogs, GuardOnlyTransfers: s.opt.GuardOnlyTransfers,
		OnParameter: s.links.Notify, OnFederation: s.links.Notify, DiskSpace: s.diskSpace, Rules: s.opt.Rules,
		DiskFreeLimit: func() int64 { return s.Resources().DiskFreeLimit },
		FreeInodes:    s.freeInodes, KafkaProducerExpiry: s.opt.Kafka.ProducerExpiry,
		KafkaSuperStreamKeys: s.opt.Kafka.SuperStreamKeys, MQTTKeepOversized: s.opt.MQTT.KeepOversized,
		CommitBacklog: s.opt.commitBacklog(),
	}
	private.Of(&o).SetDeliverEarly(s.opt.deliverEarly)
	if s.spans != nil {
		o.Tracer = s.spans
	}
	return o
}

// openInstance recovers a broker from dir, or starts an empty one in memory if dir is nil.
func (s *Server) openInstance(dir *datadir.Dir, o broker.Options) (*instance, error) {
	in, open := &instance{dir: dir, saver: newSaver(dir, s.log)}, dir.Open
	if o.OnChange = in.saver.changed; dir == nil {
		datadir.AddDefaultVHost(&o.Start)
		open = broker.Open
	} else {
		dir.Bucket = s.bucket.coldReads(s.part("bucket"))
		o.OnCorrupt = in.saver.foundCorrupt
		s.configureTrash(dir, &o)
	}
	b, rec, err := open(o)
	if err != nil {
		return nil, err
	}
	in.broker = b
	if err := s.openMQTT(in); err != nil {
		return nil, errors.Join(err, b.Close())
	}
	in.groups, err = kafka.OpenHubWithLimits(b, s.part("kafka"), s.opt.Kafka.Limits)
	if err != nil {
		in.mqtt.Close()
		return nil, errors.Join(err, b.Close())
	}
	if dir != nil {
		in.groups.AbortRestored(dir.RestoredAt())
		if dir.Unsaved { // also if the start fails before provision saves
			in.saver.pending.Store(true)
		}
	}
	in.recovery = Recovery{Queues: rec.Queues, Messages: rec.Messages, Damaged: len(rec.Damaged), Took: rec.Took}
	in.saver.start(b)
	return in, nil
}

// activate makes in the current instance.
func (s *Server) activate(in *instance) {
	s.current.Store(in)
	s.configureBroker()
}

// provision creates the default vhost and user, imports definitions, and saves the result. failed is
// closed if the broker can commit nothing more.
func (s *Server) provision(in *instance, imports bool, failed <-chan struct{}) error {
	b, dir := in.broker, in.dir
	fresh := (dir == nil || dir.New) && in.recovery.Queues == 0 && len(b.Users().Users()) == 0
	if fresh {
		if err := s.createDefaultVHost(b); err != nil {
			return err
		}
	}
	if fresh || s.opt.Kafka.enabled() {
		b.StoreACLDefault(fresh) // before the cluster's name can change
	}
	s.setClusterName(b)
	if s.opt.EventExchange {
		b.EnableEvents(cmp.Or(s.opt.DefaultVHost, "/"))
	}
	if imports {
		if err := s.importFile(b, failed); err != nil {
			return err
		}
	}
	if s.opt.Kafka.enabled() {
		b.StoreKafkaClusterID(fresh)
	}
	if err := s.provisionUser(in, fresh, imports && s.opt.Import != ""); err != nil {
		return err
	}
	if dir == nil || !dir.Unsaved {
		return nil
	}
	err := in.saver.now()
	if err != nil && !dir.New {
		in.saver.changed() // logs the error and retries; consumers must be able to drain a full disk
		return nil
	}
	return err
}

// close saves any changed definitions and closes the broker, whose sessions must have ended.
func (in *instance) close() error {
	in.mqtt.Close()
	in.groups.Close()
	in.broker.Hurry() // the saver must not wait for a full disk
	if w := in.points.Load(); w != nil {
		in.saver.quit() // a capture waits for a running save
		w.Stop()
	}
	return errors.Join(in.saver.stop(), in.broker.Close())
}
