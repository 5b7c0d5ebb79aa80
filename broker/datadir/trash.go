package datadir

import (
	"log/slog"

	"github.com/firemq/firemq/internal/dataformat"
)

// TrashMode says whether a directory's broker keeps removed messages.
type TrashMode uint8

// The modes. The trash raises the data format, so an existing directory never gets it unasked.
const (
	TrashOff   TrashMode = iota
	TrashIfNew           // also if it was on before
	TrashOn
	trashIfUsed // only if it was on before
)

// trashSwitch returns broker.TrashOptions.Enabled. isNew means that the directory has no data.
func (d *Dir) trashSwitch(isNew bool, log *slog.Logger) func() bool {
	inherited := d.Trash != TrashOff && d.marker.Trash
	if !inherited && d.Trash != TrashOn && (d.Trash != TrashIfNew || !isNew) {
		return nil
	}
	d.wantsTrash = true
	warned := false
	return func() bool {
		err := d.enableFormat(dataformat.Trash)
		switch {
		case err != nil && !warned:
			log.Warn("the trash is off until the data format can be raised; removals are permanent", "error", err)
			warned = true
		case err == nil && warned:
			log.Info("the trash is on")
		}
		return err == nil
	}
}
