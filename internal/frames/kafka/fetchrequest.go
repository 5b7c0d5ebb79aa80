package kafka

import "strings"

// The versions of Fetch that add or remove fields.
const (
	fetchWithLogStart     = 5
	fetchWithSessions     = 7
	fetchWithLeaderEpoch  = 9
	fetchWithReplica      = 11
	fetchFlexible         = 12
	fetchWithoutReplicaID = 15
)

// FetchRequest is a request of the versions 4 to 18, without the fields that concern replicas.
// A client without a fetch session repeats all its partitions in each. It does not alias the input.
type FetchRequest struct {
	MaxWaitMillis      int32
	MinBytes, MaxBytes int32
	ReadCommitted      bool
	SessionID          int32
	SessionEpoch       int32 // -1 in the versions without sessions
	Topics             []FetchTopic
	Forgotten          []ForgottenTopic
}

// FetchTopic has the partitions of a topic that a request adds or updates.
type FetchTopic struct {
	Topic
	Partitions []FetchPartition
}

// FetchPartition is a client's position in a partition.
type FetchPartition struct {
	Index, MaxBytes int32
	Offset          int64
}

// ForgottenTopic has the partitions of a topic that leave a fetch session.
type ForgottenTopic struct {
	Topic
	Partitions []int32
}

// Parse reports whether the request is well-formed.
func (f *FetchRequest) Parse(r *Request) bool {
	d := decoder{rest: r.rest, flexible: r.Version >= fetchFlexible}
	d.skipTags()
	if r.Version < fetchWithoutReplicaID {
		d.int32()
	}
	*f = FetchRequest{MaxWaitMillis: d.int32(), MinBytes: d.int32(), MaxBytes: d.int32(), SessionEpoch: -1}
	isolation := d.take(1)
	f.ReadCommitted = isolation != nil && isolation[0] != 0
	if r.Version >= fetchWithSessions {
		f.SessionID, f.SessionEpoch = d.int32(), d.int32()
	}
	for n := d.length(); n > 0 && !d.malformed; n-- {
		f.Topics = append(f.Topics, FetchTopic{d.copiedTopic(r.Version), d.fetchPartitions(r.Version)})
		d.skipTags()
	}
	if r.Version >= fetchWithSessions {
		f.Forgotten = d.forgottenTopics(r.Version)
	}
	if r.Version >= fetchWithReplica {
		d.text() // the rack
	}
	d.skipTags()
	return !d.malformed
}

func (d *decoder) copiedTopic(version int16) Topic {
	t := d.topic(version)
	t.Name = strings.Clone(t.Name)
	return t
}

func (d *decoder) fetchPartitions(version int16) []FetchPartition {
	atOffset, size := int64(4), int64(16) // the index, the offset and the limit, which comes last
	if version >= fetchWithLogStart {
		size += 8
	}
	if version >= fetchWithLeaderEpoch {
		atOffset, size = atOffset+4, size+4
	}
	if version >= fetchFlexible {
		size += 4 // the last fetched epoch
	}
	n := max(d.length(), 0)
	if n*size > int64(len(d.rest)) {
		d.fail()
		return nil
	}
	list := make([]FetchPartition, n)
	for i := range list {
		b := d.take(size)
		if b == nil {
			return nil
		}
		list[i] = FetchPartition{int32(be.Uint32(b)), int32(be.Uint32(b[size-4:])), int64(be.Uint64(b[atOffset:]))}
		d.skipTags()
	}
	return list
}

func (d *decoder) forgottenTopics(version int16) (list []ForgottenTopic) {
	for topics := d.length(); topics > 0 && !d.malformed; topics-- {
		t := ForgottenTopic{Topic: d.copiedTopic(version)}
		for n := d.length(); n > 0 && !d.malformed; n-- {
			t.Partitions = append(t.Partitions, d.int32())
		}
		d.skipTags()
		list = append(list, t)
	}
	return list
}
