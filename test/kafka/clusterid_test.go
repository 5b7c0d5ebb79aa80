package kafka

import "testing"

func (s *scene) clusterID() string {
	described, _ := s.brokers()
	return *described.ClusterID
}

func TestClusterIDBelongsToTheData(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t, "--node-name=first")
	s := newScene(t, n.Addr("kafka"), "events")
	restartAs := func(name string) string {
		n.Options.Flags = append(n.Options.Flags, "--node-name="+name)
		n.Crash(t)
		return s.clusterID()
	}
	id := s.clusterID()
	other := startFireMQ(t, "--node-name=first")
	other.API.Call(t, "POST", "/api/definitions", n.API.Call(t, "GET", "/api/definitions", nil))
	s.equal("a broker with the same name and definitions shares the ID", newScene(t, other.Addr("kafka"), s.name).clusterID() == id, false)
	s.equal("ID with another name", restartAs("second"), id)

	const derived = "ZmlyZW1xLi58Y9p0tIB28w" // what earlier releases report for the first name
	n.API.Call(t, "DELETE", "/api/global-parameters/kafka_cluster_id", nil)
	s.equal("ID after an upgrade", restartAs("first"), derived)
	s.equal("that ID with another name", restartAs("second"), derived)
}
