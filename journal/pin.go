package journal

// PinnedFile is the committed part of a file in the journal's directory.
type PinnedFile struct {
	Name string
	Size int64
}

// Pin keeps all segments from being freed or reused until release is called, so that a backup can
// copy them. files lists the segments as far as they are committed at the time of its call, and the
// extent file, which is empty and may be renamed meanwhile.
func (j *Journal) Pin() (files func() []PinnedFile, release func()) {
	j.freeing.RLock()
	return j.committedFiles, func() {
		j.freeing.RUnlock()
		j.kickKeeper()
	}
}

// PinFile keeps one file of a running Pin after that has been released. Call unpin once.
func (j *Journal) PinFile(name string) (unpin func()) {
	path := j.path(name)
	j.pinned.Add(path)
	return func() {
		j.pinned.Remove(path)
		j.kickKeeper()
	}
}

func (j *Journal) committedFiles() []PinnedFile {
	j.extent.mu.Lock()
	first := j.extent.first // may be ahead of the table, after a segment was freed in part
	j.extent.mu.Unlock()
	j.mu.Lock()
	defer j.mu.Unlock()
	end := j.committed.Load()
	files := []PinnedFile{{Name: extent{first, end}.name()}}
	j.log.Load().each(func(s *segment) {
		freed := s.number < first || s.unlisted && s.unlistedAt < end
		if !freed && !s.incomplete && end > s.base+headerBytes {
			files = append(files, PinnedFile{segmentName(s.number), min(s.end, int64(end-s.base))})
		}
	})
	return files
}
