package cluster

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/firemq/firemq/internal/cluster/status"
	"github.com/firemq/firemq/internal/dataformat"
)

// maxVersion is the newest cluster version that this release supports. A release may write a new
// format of entries, records or definitions only when membership.Version has reached it.
const maxVersion = dataformat.MaxClusterVersion

// defaultVersion is as far as the version rises without a request. A cluster that uses no later feature
// can therefore return to an earlier release.
func (c *Config) defaultVersion() int {
	return dataformat.ClusterVersion(max(dataformat.Current, c.Format))
}

// promotionLag is how many entries a learner may be behind when it becomes a voter.
const promotionLag = 64

// member is a named place in the cluster. A wiped node keeps its name and gets a new ID.
type member struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	ID      uint64 `json:"id,omitempty"` // 0 until a node has joined under the name
	Voter   bool   `json:"voter,omitempty"`
}

// membership is immutable. Each Raft configuration change carries the complete next value, which is
// safe because Raft drops a change that is proposed while another one is not applied.
type membership struct {
	Members  []member `json:"members"` // sorted by name
	Removed  []uint64 `json:"removed,omitempty"`
	Revision uint64   `json:"revision"` // grows with each change
	Version  int      `json:"version"`
	// Converting keeps clients out until a converted directory has been copied to all members.
	Converting bool `json:"converting,omitempty"`
}

func (m membership) confState() *pb.ConfState {
	conf := &pb.ConfState{}
	for _, x := range m.Members {
		if x.Voter {
			conf.Voters = append(conf.Voters, x.ID)
		} else if x.ID != 0 {
			conf.Learners = append(conf.Learners, x.ID)
		}
	}
	return conf
}

func (m membership) find(match func(member) bool) (member, bool) {
	if i := slices.IndexFunc(m.Members, match); i >= 0 {
		return m.Members[i], true
	}
	return member{}, false
}

func (m membership) byName(name string) (member, bool) {
	return m.find(func(x member) bool { return x.Name == name })
}

func (m membership) byID(id uint64) (member, bool) {
	return m.find(func(x member) bool { return x.ID == id && id != 0 })
}

func (m membership) without(name string) membership {
	m.Members = slices.DeleteFunc(slices.Clone(m.Members), func(x member) bool { return x.Name == name })
	return m
}

func (m membership) with(x member) membership {
	m = m.without(x.Name)
	m.Members = append(m.Members, x)
	slices.SortFunc(m.Members, func(a, b member) int { return cmp.Compare(a.Name, b.Name) })
	return m
}

// fingerprint is the ID of the cluster that these members found.
func (m membership) fingerprint() string {
	sum := sha256.New()
	for _, x := range m.Members {
		fmt.Fprintln(sum, x.Name, x.ID, x.Voter)
	}
	return fmt.Sprintf("%x", sum.Sum(nil)[:8])
}

// change proposes a configuration change. Callers repeat it until they see its effect.
func (c *core) change(kind pb.ConfChangeType, id uint64, next membership) {
	if kind == pb.ConfChangeRemoveNode && id != 0 {
		next.Removed = append(slices.Clone(next.Removed), id)
	}
	next.Revision++
	c.raw.ProposeConfChange(&pb.ConfChange{Type: &kind, NodeId: &id, Context: encodeJSON(next)})
}

// reconcile proposes the next step that makes the node at each member's address a voter. reachable
// has the current report of each such node, including this one. The cluster version rises to at most version.
func (c *core) reconcile(reachable map[string]report, version int) {
	if c.raw.BasicStatus().RaftState != raft.StateLeader {
		return
	}
	m, progress := c.applied.Membership, c.raw.Status().Progress
	complete := true
	for _, x := range m.Members {
		node, up := reachable[x.Name]
		version, complete = min(version, node.MaxVersion), complete && x.Voter
		switch p := progress[x.ID]; {
		case !up || slices.Contains(m.Removed, node.ID):
			continue
		case x.ID == 0:
			x.ID = node.ID
			c.change(pb.ConfChangeAddLearnerNode, x.ID, m.with(x))
		case x.ID != node.ID: // wiped
			c.change(pb.ConfChangeRemoveNode, x.ID, m.with(member{Name: x.Name, Address: x.Address}))
		case !x.Voter && p.State == tracker.StateReplicate && p.Match+promotionLag >= c.applied.Index:
			x.Voter = true
			c.change(pb.ConfChangeAddNode, x.ID, m.with(x))
		default:
			continue
		}
		return
	}
	if complete && (m.Converting || version > m.Version) {
		m.Converting, m.Version = false, max(version, m.Version)
		c.change(pb.ConfChangeUpdateNode, 0, m)
	}
}

// raiseVersion proposes a version if all members support it, and reports whether they do.
func (c *core) raiseVersion(version int, reachable map[string]report) bool {
	m := c.applied.Membership
	_, unsupported := m.find(func(x member) bool { return reachable[x.Name].MaxVersion < version })
	if !unsupported && version > m.Version {
		m.Version = version
		c.change(pb.ConfChangeUpdateNode, 0, m)
	}
	return !unsupported
}

// add proposes a place for a new node, and reports whether it exists.
func (c *core) add(name, address string) (done bool, err error) {
	m := c.applied.Membership
	x, taken := m.find(func(x member) bool { return x.Name == name || x.Address == address })
	if !taken {
		c.change(pb.ConfChangeUpdateNode, 0, m.with(member{Name: name, Address: address}))
	} else if x.Name != name || x.Address != address {
		err = fmt.Errorf("the cluster already has node %s at %s; choose another name and address, or remove it first", x.Name, x.Address)
	}
	return taken, err
}

// remove proposes to remove a node, and reports whether it is gone. It returns status.ErrRetry if
// the node is this one, which must hand over leadership first.
func (c *core) remove(name string, reachable map[string]report) (done bool, err error) {
	x, exists := c.applied.Membership.byName(name)
	if !exists {
		return true, nil
	}
	next, voters, up := c.applied.Membership.without(name), 0, 0
	for _, y := range next.Members {
		if !y.Voter {
			continue
		}
		if voters++; reachable[y.Name].ID == y.ID {
			up++
		}
	}
	if up <= voters/2 {
		return false, fmt.Errorf("removing %s would leave no majority (%d of %d voters reachable); "+
			"first start or remove unreachable nodes, or add a node", name, up, voters)
	}
	if x.ID == c.id {
		return false, status.ErrRetry
	}
	c.change(pb.ConfChangeRemoveNode, x.ID, next)
	return false, nil
}
