package datadir

import (
	"errors"
	"slices"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/definitions"
	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/vfs"
)

// UpgradeFormat raises the format in node.json as far as all readers allow. In a cluster, that limit
// can rise after Open.
func (d *Dir) UpgradeFormat() error {
	return d.raiseFormat(min(d.wantedFormat(), vfs.ReadableFormat(d.FS)))
}

// wantedFormat returns the oldest format that can store the directory's messages.
func (d *Dir) wantedFormat() int {
	if d.Tier == nil { // before Open
		return dataformat.Current
	}
	if head, _ := d.Tier.Index.Head(); head.Log != "" {
		return dataformat.Offloading
	}
	return dataformat.Current
}

func (d *Dir) raiseFormat(format int) error {
	d.upgrading.Lock()
	defer d.upgrading.Unlock()
	marker := d.marker.Raise(format)
	// A new cluster may have to wait for the format, so its next leader must know of the trash.
	marker.Trash = marker.Trash || d.wantsTrash && (format == dataformat.Trash || d.marker.Format == 0)
	if marker == d.marker {
		return nil
	}
	if err := definitions.WriteMarker(d.FS, d.path(nodeFile), marker); err != nil {
		return err
	}
	d.marker = marker
	return nil
}

// requestFormat can wait for a cluster to raise its version.
func (d *Dir) requestFormat(format int) error {
	if cluster, ok := d.FS.(*replica.FS); ok && cluster.RequestFormat != nil {
		cluster.RequestFormat(format)
	}
	if vfs.ReadableFormat(d.FS) < format {
		return errors.New("a cluster node is down or runs an older release; start and upgrade all nodes")
	}
	return nil
}

func (d *Dir) mayOffload() error { return d.requestFormat(dataformat.Offloading) }

func (d *Dir) enableACLs() error { return d.enableFormat(dataformat.ACLs) }

func (d *Dir) enableQuotas() error { return d.enableFormat(dataformat.Quotas) }

func (d *Dir) enableConsumerLimit() error { return d.enableFormat(dataformat.ConsumerLimit) }

func (d *Dir) enableWorkQueues(groups bool) error {
	if groups {
		return d.enableFormat(dataformat.WorkQueues)
	}
	return d.requestFormat(dataformat.WorkQueues)
}

func (d *Dir) enableEarlyDelivery() error { return d.requestFormat(dataformat.EarlyDelivery) }

func (d *Dir) enableRequiredGroupKey() error { return d.enableFormat(dataformat.RequiredGroupKey) }

func (d *Dir) enableFormat(format int) error {
	if err := d.requestFormat(format); err != nil {
		return err
	}
	return d.raiseFormat(format)
}

// markRecoveredACLs tells the broker that the directory has had ACLs. It also raises the format for
// those of an edited definitions.json, and after node.json was lost.
func markRecoveredACLs(b *broker.Broker, marker dataformat.Marker) *broker.Error {
	hasACLs := func(vhost string) bool { return b.ACLs(vhost).Len() > 0 }
	if !marker.UsedACLs() && !slices.ContainsFunc(b.VHosts(), hasACLs) {
		return nil
	}
	return b.EnableACLs()
}
