package server

import (
	"time"

	"github.com/firemq/firemq/internal/cluster"
	"github.com/firemq/firemq/internal/cluster/status"
)

const (
	unknownSpace = 1 << 50 // never raises an alarm
	// ackSpace is what messages leave free on a standalone broker, in addition to the journal's
	// preallocated files. A cluster node has cluster.DiskHeadroom instead.
	ackSpace = 8 << 20
)

// diskSpace implements broker.Options.DiskSpace. Every voter stores every message.
func (s *Server) diskSpace() int64 {
	if s.member == nil {
		return s.freeSpace() - ackSpace
	}
	free := s.freeSpace() - cluster.DiskHeadroom
	for _, n := range s.member.ProjectedFree() {
		free = min(free, n)
	}
	return free
}

// diskReserved returns the free space that the disk alarm does not count.
func (s *Server) diskReserved() int64 {
	if s.member == nil {
		return 0
	}
	return cluster.DiskHeadroom
}

func (s *Server) freeSpace() int64 {
	free, err := systemProbe().diskFree(s.opt.Data)
	if err != nil {
		return unknownSpace
	}
	return free
}

// diskWatch is the part of a member that follows the free space of the other nodes.
type diskWatch struct {
	lowNode string // a voter below its limit; owned by watchDisks
}

// connectAlarms makes the disk alarm leave the headroom of a cluster node.
func (m *member) connectAlarms() {
	s := m.s
	s.alarms.probe.diskFree = func(string) (int64, error) { return m.diskFree(), nil }
	s.alarms.minDiskLimit = 1 // a full disk stalls a node, so the alarm cannot be disabled
	s.alarms.setLimits(s.opt.MemoryLimit, s.opt.DiskFreeLimit)
}

// freeSpace implements cluster.Config.FreeSpace.
func (m *member) freeSpace() int64 { return m.s.freeSpace() }

// diskFree returns the space on this node that messages may use.
func (m *member) diskFree() int64 { return max(0, m.freeSpace()-cluster.DiskHeadroom) }

func (m *member) resources() status.Resources {
	r, free := m.s.Resources(), m.diskFree()
	own := status.Resources{
		Version: m.s.opt.Version, Memory: r.Memory, MemoryLimit: r.MemoryLimit, MemoryAlarm: r.MemoryAlarm,
		DiskFree: free, DiskFreeLimit: r.DiskFreeLimit, DiskAlarm: free < r.DiskFreeLimit || r.InodeAlarm,
		InodeAlarm: r.InodeAlarm, InodesFree: m.s.reportedInodes(), Suspended: m.s.Suspended(),
		Kafka: m.kafkaEndpoint("--kafka", m.s.opt.Kafka.Plain), KafkaTLS: m.kafkaEndpoint("--kafka-tls", m.s.opt.Kafka.TLS),
	}
	if m.s.loop != nil { // the first contact with the peers precedes the listeners
		own.Admission = status.AdmissionOf(m.s.loop.Admission(), time.Now())
		own.Admission.Sockets, own.Admission.MaxSockets = m.s.loop.Sockets(), m.s.sockets.clients
	}
	own.Compatibility = m.s.opt.Compatibility.String()
	own.RabbitMQName = m.s.rabbitMQName()
	own.Bucket = m.s.opt.Bucket.URL
	own.BucketError = m.s.bucket.accessFailure()
	for _, c := range m.s.nodeCertificates() {
		if end := c.NotAfter.Unix(); own.CertificateExpiry == 0 || end < own.CertificateExpiry {
			own.CertificateStart, own.CertificateExpiry = c.NotBefore.Unix(), end
		}
	}
	return own
}

// watchDisks blocks publishers on the leader while another reachable voter is low on space.
func (m *member) watchDisks() {
	margin, low, view := int64(unknownSpace), "", m.Status()
	for _, node := range view.Nodes {
		if view.Leader != view.Self || node.Name == view.Self || !node.Voter() || !node.Reachable {
			continue
		}
		margin = min(margin, node.DiskFree-node.DiskFreeLimit)
		if node.DiskAlarm {
			low, margin = node.Name, min(margin, -1) // it may have bytes but no inodes
		}
	}
	m.s.alarms.setPeerMargin(margin)
	if low == m.lowNode {
		return
	}
	m.lowNode = low
	if low != "" {
		m.s.log.Warn("a cluster node is low on disk space or inodes; publishers are blocked", "node", low)
	}
	m.s.alarms.poke()
}
