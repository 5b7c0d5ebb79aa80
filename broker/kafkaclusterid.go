package broker

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"math/rand/v2"
	"strconv"

	"github.com/cespare/xxhash/v2"
)

// KafkaClusterIDParameter is the global parameter that has the cluster ID for Kafka clients.
const KafkaClusterIDParameter = "kafka_cluster_id"

// KafkaClusterID returns the stored ID. Without one, it derives the ID from the cluster's name, as
// earlier releases do.
func (b *Broker) KafkaClusterID() string {
	if id := b.storedClusterID(); id != "" {
		return id
	}
	return b.derivedClusterID()
}

func (b *Broker) derivedClusterID() string {
	return formatClusterID(xxhash.Sum64String(b.ClusterName()))
}

// StoreKafkaClusterID makes the ID independent of later names. A broker that has never had clients
// gets a random one, unless a node of an earlier release could lead it and report another.
func (b *Broker) StoreKafkaClusterID(fresh bool) {
	if b.storedClusterID() != "" {
		return
	}
	id := b.KafkaClusterID()
	if fresh && b.CheckKafka44() == nil {
		id = formatClusterID(rand.Uint64())
	}
	b.SetGlobal(KafkaClusterIDParameter, strconv.AppendQuote(nil, id))
}

// storedClusterID ignores an unusable value, because an administrator can set any.
func (b *Broker) storedClusterID() (id string) {
	const maxLength = 255
	b.topo.RLock()
	value := b.topo.globals[KafkaClusterIDParameter]
	b.topo.RUnlock()
	if len(value) > maxLength || json.Unmarshal(value, &id) != nil {
		return ""
	}
	return id
}

// formatClusterID returns Kafka's form, which is a UUID in base64.
func formatClusterID(n uint64) string {
	return base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint64([]byte("firemq.."), n))
}
