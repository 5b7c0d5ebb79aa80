//go:build linux

package main

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/firemq/firemq/frames/amqp"
)

// followUpDelay is longer than a leader waits before it saves the definitions, and than a follower
// waits before it decodes them. The nodes are quiet meanwhile, although that work is yet to come.
const followUpDelay = 600 * time.Millisecond

// declareReplicated returns when the declarations cause no further work on any node.
func declareReplicated(t *trial) error {
	if err := declareDurable(t); err != nil {
		return err
	}
	if err := t.await(definitionsSaved); err != nil {
		return err
	}
	if _, err := t.settle(); err != nil {
		return err
	}
	return errors.Join(confirmOne(t), sleep(t.ctx, followUpDelay))
}

// definitionsSaved checks that the leader's newest definitions.json has the last queue.
func definitionsSaved(t *trial) error {
	dir := t.broker.dataDir(t.broker.leader)
	files, _ := filepath.Glob(filepath.Join(dir, "raft", "files", "*-definitions.json"))
	if len(files) == 0 {
		return fmt.Errorf("%s has no definitions", dir)
	}
	document, err := os.ReadFile(files[len(files)-1])
	if err == nil && !bytes.Contains(document, queueName(t.size-1)) {
		return errors.New("the leader has not saved the definitions")
	}
	return err
}

// failover has the CPU time and the memory of the two remaining nodes.
func failover(t *trial) (cost, error) {
	leader := t.broker.detachLeader()
	return t.changeLeader(func(*trial) error {
		leader.Kill()
		return nil
	})
}

// handover has the CPU time and the memory of all nodes.
func handover(t *trial) (cost, error) {
	t.broker.leader = (t.broker.leader + 1) % clusterSize
	return t.changeLeader(func(t *trial) error {
		return t.api(http.MethodPost, "/api/cluster/transfer", fmt.Sprintf(`{"node": "%d"}`, t.broker.leader))
	})
}

// changeLeader measures the time from the beginning of a change to the next confirm, as the stall.
func (t *trial) changeLeader(begin step) (cost, error) {
	var pause time.Duration
	usage, err := t.complete(func(t *trial) error {
		began := time.Now()
		if err := begin(t); err != nil {
			return err
		}
		err := t.await(confirmOne)
		pause = time.Since(began)
		return errors.Join(err, sleep(t.ctx, followUpDelay))
	}, queuesAre(1))
	return cost{cpu: milliseconds(usage.CPU), stall: milliseconds(pause), memory: mebibytes(usage.RSS)}, err
}

// confirmOne publishes a persistent message to the last queue, on a new connection.
func confirmOne(t *trial) error {
	if err := t.connectAMQP(growthVhost); err != nil {
		return err
	}
	t.amqp.add(&amqp.ConfirmSelect{NoWait: true})
	t.amqp.addPublish(queueName(t.size-1), persistentProperties)
	return t.amqp.call(amqp.IDBasicAck)
}
