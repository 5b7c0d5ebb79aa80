package stats

import (
	"cmp"
	"runtime/metrics"

	"github.com/firemq/firemq/broker"
)

// Memory is what the resident memory is used for, in bytes.
type Memory struct {
	broker.Memory
	Resident int64

	Program int64 // code and constants
	Mapped  int64 // pages of other files: of the journal, while a backlog is read from it
	Stacks  int64 // of goroutines
	Runtime int64 // what Go's runtime keeps for itself
	Unused  int64 // free, or garbage that was not collected yet
}

// programPages is how much of the mapped files is the program itself, in bytes, about.
const programPages = 12 << 20

// goMemory are what Go's runtime tells of itself: what is in use, by whom, and what is free.
var goMemory = [...]string{
	"/memory/classes/total:bytes", "/memory/classes/heap/released:bytes", // of the total these are not resident
	"/memory/classes/heap/objects:bytes", "/memory/classes/heap/unused:bytes", "/memory/classes/heap/free:bytes",
	"/memory/classes/heap/stacks:bytes", "/memory/classes/os-stacks:bytes",
}

// ReadMemory attributes the resident memory, given the broker's own accounting.
func ReadMemory(own broker.Memory, process Machine) Memory {
	var samples [len(goMemory)]metrics.Sample
	for i, name := range goMemory {
		samples[i].Name = name
	}
	metrics.Read(samples[:])
	of := func(i int) int64 { return int64(samples[i].Value.Uint64()) }
	taken := of(0) - of(1)
	idle, stacks := of(3)+of(4), of(5)+of(6)
	objects := of(2)

	m := Memory{Memory: own, Resident: int64(process.Resident), Stacks: stacks}
	m.Runtime = taken - objects - idle - stacks
	// Objects that are none of the broker's are garbage, but for some tens of kilobytes.
	m.Unused = idle + max(0, objects-m.Sum())
	m.Mapped = int64(process.Resident - process.Used())
	m.Program = max(0, m.Resident-m.Mapped-taken)
	return m
}

// Named is one number of a list.
type Named struct {
	Name  string
	Bytes int64
}

// MemoryKind is one of RabbitMQ's kinds of memory.
type MemoryKind struct {
	Named
	Metric, Help string // of /metrics/memory-breakdown; "": it is not there
}

// unusedKind is the help text of a kind that only RabbitMQ has.
const unusedKind = "Always 0, for compatibility with RabbitMQ"

// Kinds are RabbitMQ's names, in its order, and what they are for here. Those that have no meaning are there for
// its tools.
func (m *Memory) Kinds() []MemoryKind {
	return []MemoryKind{
		{Named{"connection_readers", m.Receiving}, "client_connection_reader", "Memory of partly received frames"},
		{Named{"connection_writers", m.Sending}, "client_connection_writer", "Memory of connections' output buffers"},
		{Named{"connection_channels", m.Channels}, "client_connection_channel", "Memory of channels and consumers"},
		{Named{"connection_other", m.Connections}, "client_connection_other", "Other memory of connections"},
		{Named{"queue_procs", m.Queues}, "classic_queue_erlang_process", "Memory of queues of all types, without their messages"},
		{Named{"queue_slave_procs", 0}, "", ""},
		{Named{"quorum_queue_procs", 0}, "quorum_queue_erlang_process", unusedKind},
		{Named{"quorum_queue_dlx_procs", 0}, "quorum_queue_dlx_erlang_process", unusedKind},
		{Named{"stream_queue_procs", 0}, "stream_erlang_process", unusedKind},
		{Named{"stream_queue_replica_reader_procs", 0}, "stream_replica_reader_erlang_process", unusedKind},
		{Named{"stream_queue_coordinator_procs", 0}, "stream_coordinator_erlang_process", unusedKind},
		{Named{"plugins", 0}, "plugin", unusedKind},
		{Named{"other_proc", m.Stacks}, "other_erlang_process", "Memory of goroutine stacks"},
		{Named{"metrics", 0}, "metrics", unusedKind},
		{Named{"mgmt_db", 0}, "management_stats_db", unusedKind},
		{Named{"mnesia", m.Topology}, "classic_metadata_store", "Memory of exchanges and bindings"},
		{Named{"metadata_store", 0}, "modern_metadata_store", unusedKind},
		{Named{"metadata_store_ets", 0}, "modern_metadata_store_ets_table", unusedKind},
		{Named{"quorum_ets", 0}, "quorum_queue_ets_table", unusedKind},
		{Named{"other_ets", m.Journal}, "other_ets_table", "Memory of the journal's commit buffers"},
		{Named{"binary", m.Messages}, "binary_heap", "Memory of message bodies and properties"},
		{Named{"msg_index", m.Index}, "message_index", "Memory of the queues' message indexes"},
		{Named{"code", m.Program}, "code_module", "Memory of the executable"},
		{Named{"atom", 0}, "atom_table", unusedKind},
		{Named{"other_system", m.Runtime}, "other_system", "Memory of the Go runtime"},
		{Named{"allocated_unused", m.Unused}, "runtime_allocated_unused", "Heap memory that is free or awaits garbage collection"},
		{Named{"reserved_unallocated", m.reserved()}, "runtime_reserved_unallocated", "Other resident memory, mainly mapped journal pages"},
	}
}

// Allocated is all but what the system has reserved beside it.
func (m *Memory) Allocated() int64 {
	return m.Sum() + m.Program + m.Stacks + m.Runtime + m.Unused
}

func (m *Memory) reserved() int64 { return max(m.Mapped, m.Resident-m.Allocated()) }

func (m *Memory) totals() []Named {
	return []Named{{"erlang", m.Allocated() - m.Unused}, {"rss", m.Resident}, {"allocated", m.Allocated()}}
}

// Breakdown is RabbitMQ's shape of it.
func (m Memory) Breakdown() map[string]any {
	total := make(map[string]int64)
	for _, t := range m.totals() {
		total[t.Name] = t.Bytes
	}
	b := map[string]any{"total": total, "strategy": "rss"}
	for _, k := range m.Kinds() {
		b[k.Name] = k.Bytes
	}
	return b
}

// Binaries are who holds messages and frames, in bytes: RabbitMQ's names for what Erlang's processes refer to.
func Binaries(m broker.Memory) map[string]int64 {
	held := map[string]int64{"queue_procs": m.Messages, "connection_readers": m.Receiving, "connection_writers": m.Sending}
	for _, none := range [...]string{
		"connection_channels", "connection_other", "queue_slave_procs", "quorum_queue_procs", "quorum_queue_dlx_procs",
		"stream_queue_procs", "stream_queue_replica_reader_procs", "stream_queue_coordinator_procs", "metadata_store", "plugins",
		"mgmt_db", "msg_index", "other",
	} {
		held[none] = 0
	}
	return held
}

// Machine is what the broker uses of its machine.
type Machine struct {
	Resident, Mapped    uint64 // bytes; mapped: of files, and part of resident
	FilesOpen, FilesMax int
	Sockets, SocketsMax int    // of messaging clients; SocketsMax is 0 if both are unknown
	DiskFree            uint64 // bytes, where the data is
	InodesFree          *int64 // nil if the file system has no limit

	MemoryLimit, DiskLimit uint64 // of the alarms; 0: none
	MemoryAlarm, DiskAlarm bool
	InodeAlarm             bool   // DiskAlarm is raised for lack of inodes
	AlarmMemory            uint64 // the memory alarm's last sample; 0: none
	DiskReserved           uint64 // of DiskFree, for a cluster node's Raft log
}

// queueOverhead is about the memory of a queue without messages, in bytes.
const queueOverhead = 1 << 10

// entryOverhead is about what a ready message costs beside its body.
const entryOverhead = 128

// QueueMemory is about what a queue and its messages take.
func QueueMemory(c *broker.QueueCounts) int64 {
	if c.Stream != nil {
		return c.Memory.Queues
	}
	return queueOverhead + int64(c.Ready+c.Unacked)*entryOverhead + c.ReadyBytes + c.UnackedBytes
}

// Used is the memory that the alarm compares with the limit. It excludes mapped journal pages,
// because the kernel can reclaim them.
func (m Machine) Used() uint64 { return m.Resident - (max(m.Mapped, programPages) - programPages) }

// AlarmUsed is the memory alarm's own figure. Unlike Used, it is known on every platform.
func (m Machine) AlarmUsed() uint64 { return cmp.Or(m.AlarmMemory, m.Used()) }

// DiskUsable is the free space that the disk alarm compares with its limit.
func (m Machine) DiskUsable() uint64 { return m.DiskFree - min(m.DiskReserved, m.DiskFree) }
