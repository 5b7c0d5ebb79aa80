package wal

import "io"

const (
	pageSize = 4 << 10
	// writeBytes is the size at which a part of a batch is written, which bounds the buffer.
	writeBytes = 256 << 10
	// directBytes is the size from which a separate write costs less than a copy into the buffer.
	directBytes = 64 << 10
)

// pageWriter writes one batch. Its writes end at page boundaries, because the kernel must read a page
// of a reused segment from the disk before it can change a part of it.
type pageWriter struct {
	file io.WriterAt
	pos  int // of buf in the file
	buf  []byte
	err  error // the first
}

func pageEnd(pos int) int { return (pos + pageSize - 1) &^ (pageSize - 1) }

func (w *pageWriter) end() int { return w.pos + len(w.buf) }

// add appends data, and copies only the partial pages of a large piece.
func (w *pageWriter) add(data []byte) {
	gap := pageEnd(w.end()) - w.end()
	if len(data) >= directBytes || len(w.buf) >= writeBytes && len(data) >= gap {
		w.buf = append(w.buf, data[:gap]...)
		w.write(w.buf)
		whole := gap + (len(data)-gap)&^(pageSize-1)
		w.write(data[gap:whole])
		w.buf, data = w.buf[:0], data[whole:]
	}
	w.buf = append(w.buf, data...)
}

// finish writes the rest. It fills a new page with zeros, unless that would extend the file.
func (w *pageWriter) finish(fileSize int) error {
	if end := pageEnd(w.end()); end > pageEnd(w.pos) && end <= fileSize {
		w.buf = append(w.buf, make([]byte, end-w.end())...)
	}
	w.write(w.buf)
	return w.err
}

func (w *pageWriter) write(p []byte) {
	if w.err == nil && len(p) > 0 {
		_, w.err = w.file.WriteAt(p, int64(w.pos))
	}
	w.pos += len(p)
}
