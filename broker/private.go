package broker

import (
	"github.com/firemq/firemq/broker/internal/access"
	"github.com/firemq/firemq/broker/internal/trash"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/internal/private"
)

// This file has the operations that only other packages of FireMQ may use; see package private.

type has[T any, V private.View[T]] = private.Has[T, V]

type privateOptions struct{ It *Options }

var _ has[Options, privateOptions] = Options{}.has

func (v privateOptions) SetDeliverEarly(on bool)                  { v.It.deliverEarly = on }
func (v privateOptions) SetEnableConsumerLimit(f func() error)    { v.It.enableConsumerLimit = f }
func (v privateOptions) SetEnableEarlyDelivery(f func() error)    { v.It.enableEarlyDelivery = f }
func (v privateOptions) SetEnableRequiredGroupKey(f func() error) { v.It.enableRequiredGroupKey = f }

type privateRules struct{ It *Rules }

var _ has[Rules, privateRules] = Rules{}.has

func (v privateRules) GuardClosing() *bool             { return &v.It.guardClosing }
func (v privateRules) IgnoreWorkQueueArguments() *bool { return &v.It.ignoreWorkQueueArguments }

type privateBroker struct{ It *Broker }

var _ has[Broker, privateBroker] = Broker{}.has

func (v privateBroker) AcceptsRemotePassword(user string) bool {
	return access.AcceptsRemotePassword(v.It.authenticator, user)
}

type privateInspection struct{ It *Inspection }

var _ has[Inspection, privateInspection] = Inspection{}.has

func (v privateInspection) Trashed() int { return v.It.trashed }

type privateConn struct{ It *Conn }

var _ has[Conn, privateConn] = Conn{}.has

func (v privateConn) AwaitMessage(m *message.Message) { v.It.awaitMessage(m) }

type privatePublish struct{ It *Publish }

var _ has[Publish, privatePublish] = Publish{}.has

func (v privatePublish) SetNeverEarly(on bool) { v.It.neverEarly = on }

type privateQueueView struct{ It *QueueView }

var _ has[QueueView, privateQueueView] = QueueView{}.has

func (v privateQueueView) DeliversEarly() bool { return v.It.deliversEarly }

type privateUsage struct{ It *Usage }

var _ has[Usage, privateUsage] = Usage{}.has

func (v privateUsage) Format() int                    { return v.It.format() }
func (v privateUsage) EnableFormat(format int) *Error { return v.It.enableFormat(format) }
func (v privateUsage) ExcludeClosed(c *Conn)          { v.It.excludeClosed(c) }

type privateReview struct{ It *Review }

var _ has[Review, privateReview] = Review{}.has

func (v privateReview) Expired() int       { return v.It.expired }
func (v privateReview) Warnings() []string { return v.It.warnings }

func (v privateReview) Closable(b *Broker, conns []ConnRef, allowDrops *bool) []ConnRef {
	return v.It.closable(b, conns, allowDrops)
}

type privateTrash struct{ It *Trash }

var _ has[Trash, privateTrash] = Trash{}.has

func (v privateTrash) BeginRestore(entries []TrashEntry) { v.It.beginRestore(entries) }
func (v privateTrash) Knows(id uint64) bool              { return v.It.knows(id) }
func (v privateTrash) Evictions(c *Conn) []trashEviction { return v.It.evictions(c) }

func (v privateTrash) EmptyVHosts(r *Review) (vhosts, messages int, e *Error) {
	return v.It.emptyVHosts(r)
}

// CompareRange takes the fields of a trashRange.
func (v privateTrash) CompareRange(c *Conn, f TrashFilter, last uint64, matches func(string) bool, firstGone bool, result *TrashRestored) {
	v.It.compareRange(c, f, trashRange{last, matches, firstGone}, result)
}

type privateTrashRestored struct{ It *TrashRestored }

var _ has[TrashRestored, privateTrashRestored] = TrashRestored{}.has

func (v privateTrashRestored) Missing() *trash.Missing { return v.It.missing }
