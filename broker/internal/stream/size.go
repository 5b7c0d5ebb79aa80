package stream

import "github.com/firemq/firemq/internal/quota"

// LocalBytes returns the size of the segments that are not offloaded, including uncommitted chunks.
func (l *Log) LocalBytes() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.localBytes()
}

// SetMeter reports LocalBytes to m from now on. If m is nil, the size leaves the previous meter.
func (l *Log) SetMeter(m *quota.Meter) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if m == nil && l.meter != nil {
		l.meter.SetAdmitted(0)
	}
	l.meter = m
	l.reportSize()
}

// The remaining methods require l.mu.

func (l *Log) localBytes() int64 {
	if len(l.segments) == 0 {
		return 0
	}
	return l.bufferedEnd() - l.segments[0].base - l.offloaded.bytes
}

// reportChange follows each commit, and each change of the segments.
func (l *Log) reportChange() {
	l.reportSize()
	if l.config.OnChange != nil {
		l.config.OnChange()
	}
}

func (l *Log) reportSize() {
	if l.meter != nil {
		l.meter.SetAdmitted(l.localBytes())
	}
}
