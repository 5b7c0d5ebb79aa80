package broker

import "github.com/firemq/firemq/broker/internal/store"

// StoredFiles lets package datadir copy the segments of a running broker, which must have a journal.
func (b *Broker) StoredFiles() store.Files { return store.FilesOf(b.store) }
