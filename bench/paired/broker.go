//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/firemq/firemq/internal/harness"
	"github.com/firemq/firemq/internal/ports"
	"github.com/firemq/firemq/internal/procgroup"
	"github.com/firemq/firemq/internal/procstat"
)

// port is the index of one of a node's ports.
type port int

const (
	amqpPort port = iota
	tlsPort
	firePort
	mqttPort
	stompPort
	streamPort
	kafkaPort
	httpPort
	peerPort
	epmdPort
	echoPort
	natsPort
	portsPerNode
)

const (
	clusterSize = 3
	patience    = 2 * time.Minute

	// loadVolumeMiB is small, because the volumes of all compared brokers are in memory at once.
	loadVolumeMiB = 2048
)

// broker is a running broker or cluster.
type broker struct {
	name                               string
	quorum, cluster, unpinned, scraped bool
	delayed, fsync, acls               bool
	follower, volume, early            bool

	dir       string
	dataDirs  []string // by node; empty if the data is in dir
	volumes   *volumes // of the suffix volume; nil if the caller provides dataDirs
	ports     []int
	listeners []port // that clients can use
	shovel    bool   // it runs the shovel of the definitions file
	leader    int    // the node that leads the cluster, or the queues of a peer
	processes []*harness.Process
	pids      []int // of the processes and their descendants

	cores, clientCores string // as for taskset
	unsupported        string // a group of loads that it cannot run although it has their port
	jetStream          bool   // it runs jetStreamLoads, and has no AMQP port
	syncfs             bool   // its confirms can flush the whole file system

	topic    string // of the current Kafka load, from its first turn on
	oldTopic string // deleted when the next load creates its topic
	warmups  int    // unrecorded turns of each load, beyond the first

	sharedQueues int         // of the current AMQP load, if its turns share them
	workQueues   []workQueue // of the current JetStream load, from its first turn on

	proxy *exec.Cmd // between the nodes of a delayed cluster; its CPU time does not count
}

func (s *settings) start(ctx context.Context, name string) (*broker, error) {
	if !slices.Contains(strings.Split(name, "-")[1:], "volume") {
		return s.startOn(ctx, name, func(int) ([]string, error) { return nil, nil })
	}
	if err := s.checkStorage(); err != nil {
		return nil, err
	}
	v := s.cloudVolumes(loadVolumeMiB)
	b, err := s.startOn(ctx, name, v.provide)
	if err != nil {
		return nil, errors.Join(err, v.close())
	}
	b.volumes = v
	return b, nil
}

// startOn calls provide for the data directories of the nodes. The caller removes them.
func (s *settings) startOn(ctx context.Context, name string, provide func(nodes int) ([]string, error)) (*broker, error) {
	b := &broker{name: name, cores: s.brokerCores, clientCores: s.clientCores}
	parts := strings.Split(name, "-")
	options := map[string]*bool{
		"quorum": &b.quorum, "cluster": &b.cluster, "delayed": &b.delayed, "follower": &b.follower, "volume": &b.volume,
		"unpinned": &b.unpinned, "scraped": &b.scraped, "fsync": &b.fsync, "acls": &b.acls, "early": &b.early,
	}
	for _, suffix := range parts[1:] {
		if options[suffix] == nil {
			return nil, fmt.Errorf("unknown suffix %q: use quorum, cluster, follower, delayed, volume, unpinned, scraped, acls, early or fsync", suffix)
		}
		*options[suffix] = true
	}
	if b.fsync && parts[0] != "kafka" && parts[0] != "jetstream" {
		return nil, errors.New("only kafka and jetstream have the suffix fsync")
	}
	b.cluster = b.cluster || b.delayed || b.follower
	b.quorum = b.quorum || b.cluster
	if b.unpinned {
		b.cores, b.clientCores = allCores, allCores
	}
	launch, ok := peers[parts[0]]
	if command := s.builds[parts[0]]; command != nil {
		launch = fireMQ(command)
	} else if !ok {
		return nil, fmt.Errorf("unknown broker: add -build %s=BINARY, or set BASE to a commit for base", parts[0])
	} else if b.scraped || b.acls || b.early || b.quorum && parts[0] != "rabbitmq" && parts[0] != "jetstream" {
		return nil, errors.New("this broker does not support the suffix")
	}
	var err error
	if b.dataDirs, err = provide(b.nodes()); err != nil {
		return nil, err
	}
	if b.ports, err = ports.Free(clusterSize * int(portsPerNode)); err != nil {
		return nil, err
	}
	if b.dir, err = os.MkdirTemp("", "paired-"); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if err = writeCertificate(b.dir); err == nil {
		err = launch(ctx, s, b)
	}
	if err == nil && b.acls {
		err = b.createACLs(ctx)
	}
	for _, p := range b.processes {
		pids, _ := procstat.Descendants(p.Pid())
		b.pids = append(b.pids, pids...)
	}
	if err != nil {
		log := readText(b.path("log"))
		b.stop()
		return nil, fmt.Errorf("%w\n%s", err, log[max(0, len(log)-2000):])
	}
	return b, nil
}

func (b *broker) nodes() int {
	if b.cluster {
		return clusterSize
	}
	return 1
}

func (b *broker) path(name ...string) string { return filepath.Join(b.dir, filepath.Join(name...)) }

func (b *broker) dataDir(node int) string {
	if len(b.dataDirs) > 0 {
		return b.dataDirs[node]
	}
	return b.path(strconv.Itoa(node))
}

// leaderPIDs relies on the launchers, which start the nodes last and in order.
func (b *broker) leaderPIDs() ([]int, error) {
	return procstat.Descendants(b.processes[len(b.processes)-b.nodes()+b.leader].Pid())
}

func (s *settings) isFireMQ(name string) bool { return s.builds[strings.Split(name, "-")[0]] != nil }

func (b *broker) port(node int, p port) string {
	return strconv.Itoa(b.ports[node*int(portsPerNode)+int(p)])
}

func (b *broker) nodeAddress(node int, p port) string { return nodeHost + ":" + b.port(node, p) }

// clientNode returns the node that the clients of a leader connect to.
func (b *broker) clientNode(leader int) int {
	if b.follower {
		return (leader + 1) % clusterSize
	}
	return leader
}

func (b *broker) address(p port) string { return b.nodeAddress(b.clientNode(b.leader), p) }

func (b *broker) supports(l load) bool {
	if b.jetStream {
		return slices.Contains(jetStreamLoads, l.name)
	}
	return slices.Contains(b.listeners, l.port) && l.group != b.unsupported &&
		(l.durable || !b.quorum) && (b.shovel || l.name != shovelLoad)
}

// spawn starts a process of the broker on its cores.
func (b *broker) spawn(env []string, command ...string) error {
	if _, err := exec.LookPath(command[0]); err != nil {
		return err
	}
	log, err := os.OpenFile(b.path("log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command("taskset", append([]string{"--cpu-list", b.cores}, command...)...)
	cmd.Env = append([]string{"PATH=" + os.Getenv("PATH"), "LANG=C.UTF-8", "HOME=" + b.dir}, env...)
	cmd.Stdout, cmd.Stderr = log, log
	p, err := harness.StartGroup(cmd)
	if err != nil {
		return err
	}
	b.processes = append(b.processes, p)
	return nil
}

// await repeats ready until it succeeds or a process of the broker exits.
func (b *broker) await(ctx context.Context, ready func() error) error {
	for {
		err := ready()
		if err == nil || ctx.Err() != nil {
			return err
		}
		for _, p := range b.processes {
			if !p.Running() {
				return errors.New("the broker exited")
			}
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// awaitPorts waits until every node accepts connections on these ports.
func (b *broker) awaitPorts(ctx context.Context, list ...port) error {
	return b.await(ctx, func() error {
		for node := range b.nodes() {
			for _, p := range list {
				c, err := net.Dial("tcp", b.nodeAddress(node, p))
				if err != nil {
					return err
				}
				c.Close()
			}
		}
		return nil
	})
}

func (b *broker) endLoad(ctx context.Context) error {
	b.topic = ""
	return errors.Join(b.deleteSharedQueues(), b.deleteWorkQueues(ctx))
}

// detachLeader hands the leader of a FireMQ cluster to the caller, and directs clients to another node.
func (b *broker) detachLeader() *harness.Process {
	leader := b.processes[b.leader]
	b.processes = slices.Delete(b.processes, b.leader, b.leader+1)
	b.pids = slices.DeleteFunc(b.pids, func(pid int) bool { return pid == leader.Pid() })
	b.leader = (b.leader + 1) % clusterSize
	return leader
}

func kill(p *exec.Cmd) {
	procgroup.Signal(p, syscall.SIGKILL)
	p.Wait()
}

func (b *broker) stop() {
	for _, p := range b.processes {
		p.Kill()
	}
	if b.proxy != nil {
		kill(b.proxy)
	}
	os.RemoveAll(b.dir)
	if b.volumes != nil {
		if err := b.volumes.close(); err != nil {
			fmt.Fprintf(os.Stderr, "paired: remove the volumes of %s: %v\n", b.name, err)
		}
	}
}
