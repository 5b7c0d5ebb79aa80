package stomp

import (
	"bytes"
	"cmp"
	"strings"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/stomp"
	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/session/internal/endpoint"
)

const (
	maxTransactions = 100    // open at once
	maxTransacted   = 10_000 // frames in one; a commit runs in a single turn
	frameOverhead   = 64     // estimated bytes per kept frame
)

// transaction holds encoded SEND, ACK and NACK frames until COMMIT.
type transaction struct {
	frames   [][]byte
	receipts [][]byte // of SEND frames; sent only if the transaction commits
	held     quota.TransactionSize
}

func (s *client) begin(f *wire.Frame) error {
	switch name := f.Get("transaction"); {
	case name == "" || len(name) > maxID:
		return wire.Errorf("Missing transaction", "BEGIN needs a transaction header of 1 to %d bytes", maxID)
	case s.transactions[name] != nil:
		return wire.Errorf("Bad transaction", "transaction %q is open already", name)
	case len(s.transactions) == maxTransactions:
		return wire.Errorf("Bad transaction", "the connection has %d open transactions; commit or abort one", maxTransactions)
	default:
		s.transactions[strings.Clone(name)] = new(transaction)
		return nil
	}
}

func (s *client) transactionOf(f *wire.Frame) (*transaction, error) {
	name, ok := f.Lookup("transaction")
	if !ok {
		return nil, wire.Errorf("Missing transaction", "%s needs a transaction header", f.Command)
	}
	if s.transactions[name] == nil {
		return nil, wire.Errorf("Bad transaction", "transaction %.255q is not open; send BEGIN first", name)
	}
	return s.transactions[name], nil
}

func (s *client) addToTransaction(f *wire.Frame, encoded, receipt []byte) error {
	tx, err := s.transactionOf(f)
	if err != nil {
		return err
	}
	if len(tx.frames) == maxTransacted {
		return wire.Errorf("Bad transaction", "a transaction is limited to %d frames; commit more often", maxTransacted)
	}
	if f.Command == "SEND" {
		s.Conn.Publishing()
		if _, _, err := s.prepare(f); err != nil {
			return err
		}
	}
	size := quota.TransactionSize{Memory: int64(len(encoded)+len(receipt)) + frameOverhead}
	if f.Command == "SEND" { // its queues are unknown until the commit
		size.Stored = int64(len(encoded))
	}
	if err := s.holdUncommitted(size); err != nil {
		return err
	}
	tx.frames = append(tx.frames, bytes.Clone(encoded))
	tx.held.Add(size)
	if receipt != nil {
		tx.receipts = append(tx.receipts, bytes.Clone(receipt))
	}
	return nil
}

// holdUncommitted accounts for frames in the vhost's limits and in the broker's budget.
func (s *client) holdUncommitted(size quota.TransactionSize) error {
	if err := s.Conn.Limits().HoldUncommitted(s.Conn.Account(), size); err != nil {
		return &broker.Error{Kind: broker.ResourceError, Text: err.Error()}
	}
	e := s.Hold(size.Memory)
	if e != nil {
		s.Conn.Limits().ReleaseUncommitted(size)
	}
	return endpoint.Err(e)
}

// endTransaction handles ABORT, and COMMIT, which is atomic.
func (s *client) endTransaction(f *wire.Frame) error {
	tx, err := s.transactionOf(f)
	if err != nil {
		return err
	}
	s.Hold(-tx.held.Memory)
	if f.Command == "COMMIT" {
		s.Conn.Limits().BeginCommit(tx.held)
		err = s.commit(tx)
	} else {
		s.Conn.Limits().ReleaseUncommitted(tx.held)
	}
	if err == broker.ErrDiskWait { // the endpoint repeats the frame
		return cmp.Or(s.holdUncommitted(tx.held), err)
	}
	delete(s.transactions, f.Get("transaction"))
	return err
}

func (s *client) commit(tx *transaction) (err error) {
	_, e := s.Channel.Transact(nil, func() *broker.Error {
		var step wire.Frame
		for i := range tx.frames {
			if err = s.replay(&step, tx.frames[i]); err != nil {
				return &broker.Error{Kind: broker.PreconditionFailed, Text: err.Error()}
			}
		}
		return nil
	})
	if err != nil || e != nil {
		return cmp.Or(err, endpoint.Err(e))
	}
	for _, receipt := range tx.receipts {
		s.Reply(receipt)
	}
	return nil
}

func (s *client) replay(f *wire.Frame, encoded []byte) error {
	defer f.Reset()
	if err := f.Decode(encoded, s.version); err != nil {
		return err
	}
	if f.Command != "SEND" {
		return s.acknowledge(f)
	}
	var p broker.Publish
	if err := s.convert(f, &p); err != nil {
		return err
	}
	return endpoint.Err(s.Channel.Publish(&p))
}
