package flow

import (
	"cmp"
	"time"
)

const (
	// BlockAll is the memory limit that blocks publishers and restricts nothing else.
	BlockAll = 1
	// MaxSoftLimit is the most memory that message bodies use before they are paged.
	MaxSoftLimit = 256 << 20

	fillRate = 2 << 30 // bytes per second that publishers are assumed not to exceed
)

// Sample is one reading of memory and disk, in bytes. A limit of 0 is no limit.
type Sample struct {
	Resident, MemoryLimit int64
	SizingLimit           int64 // the memory limit from which the caps derive
	DiskFree, DiskLimit   int64
	DiskUsable            bool   // DiskFree is known and the journal can write
	Forced                Reason // alarms to raise regardless of the readings
}

// Grant is what may be used until the next sample, in bytes.
type Grant struct {
	Alarm  Reason
	Credit int64
	AlarmGrant
	SoftLimit   int64 // of message bodies in memory
	Objects     int64
	DeclaredCap int64
	InputCap    int64
	Next        time.Duration // until the next sample

	diskFloor int64 // the free space that publishes must leave during a disk alarm
}

// AlarmGrant is what may be published during an alarm.
type AlarmGrant struct {
	InFlight int64 // until the next sample, by connections that were publishing when it began
	AckOnly  int64 // in addition, by connections with unacked deliveries
	Reserve  int64 // in addition, by the same connections, once per alarm
	PerAck   int64 // the limit of one such connection between two of its acks
	// Withhold caps unacked deliveries. Their entries cannot be paged, and those of tiny messages
	// would fill memory before the acks are reached.
	Withhold bool
}

// NewAlarmGrant divides forAcks between headroom and reserve. A perAck of 0 means that neither
// memory nor disk can take more. paging means that published bodies soon leave memory.
func NewAlarmGrant(inFlight, forAcks, perAck int64, paging bool) AlarmGrant {
	if perAck == 0 {
		return AlarmGrant{InFlight: inFlight, Reserve: forAcks, PerAck: 512 << 10}
	}
	g := AlarmGrant{InFlight: inFlight, AckOnly: forAcks, PerAck: perAck}
	if paging { // memory that the runtime retains must not keep acks out
		g.Reserve, g.Withhold = perAck/8, forAcks < perAck/128
	}
	return g
}

// Plan computes the grant for a sample. last is the previous grant.
func Plan(s Sample, last Grant) Grant {
	g := Grant{
		Alarm: s.Forced, Credit: Unlimited, SoftLimit: MaxSoftLimit, Objects: Unlimited, DeclaredCap: Unlimited,
		Next: time.Second, diskFloor: last.diskFloor,
	}
	if n := s.SizingLimit; n > BlockAll && s.MemoryLimit != BlockAll {
		g.SoftLimit, g.InputCap, g.DeclaredCap = min(n/8, MaxSoftLimit), n/4, n/2
		g.Objects = max(n+n/32-s.Resident, 0)
	}
	limit := cmp.Or(s.MemoryLimit, Unlimited/2)
	memory, disk := limit-s.Resident, int64(Unlimited) // distances to the limits
	if s.DiskUsable && s.DiskLimit > 0 {
		disk = s.DiskFree - s.DiskLimit
	}

	// An alarm clears at a distance of 5 percent, so that it does not flap.
	if memory < limit/32 || last.Alarm&Memory != 0 && memory < limit/20 {
		g.Alarm |= Memory
	}
	if disk < 0 || last.Alarm&Disk != 0 && disk < s.DiskLimit/20 {
		g.Alarm |= Disk
	}
	if g.Alarm&Memory == 0 { // otherwise the alarm itself stops publishers
		g.Credit = max(memory-limit/32, 1<<20)
		g.Next = max(timeToFill(memory-limit/32), 5*time.Millisecond)
	}
	if g.Alarm&Disk == 0 {
		g.Next = min(g.Next, max(timeToFill(disk), 50*time.Millisecond))
	} else if last.Alarm&Disk == 0 {
		g.diskFloor = min(s.DiskLimit, s.DiskFree) / 2
	}
	if g.Alarm == 0 {
		return g
	}

	// Only half of each distance is granted. The next sample shows what the messages really used.
	half := func(n int64) int64 { return max(n/2, 0) }
	inFlight, perAck := half(min(memory+limit/64, disk+s.DiskLimit/64)), min(2*limit, 1<<30)
	switch {
	case s.DiskUsable && g.Alarm == Memory:
		g.AlarmGrant = NewAlarmGrant(inFlight, half(memory+limit/16), perAck, true)
		g.Withhold = memory < limit/20 // unless the alarm is forced
	case s.DiskUsable && g.Alarm == Disk:
		g.AlarmGrant = NewAlarmGrant(inFlight, half(min(memory-limit/32, s.DiskFree-g.diskFloor)), perAck, false)
	case disk != Unlimited:
		g.AlarmGrant = NewAlarmGrant(inFlight, min(limit, s.DiskLimit)/64, 0, false)
	default:
		g.AlarmGrant = NewAlarmGrant(inFlight, limit/64, 0, false)
	}
	if s.DiskUsable && g.Alarm != Memory|Disk && g.AckOnly < 256<<10 && limit != BlockAll {
		g.Next = min(g.Next, 100*time.Millisecond) // acks may be waiting for headroom
	}
	return g
}

func timeToFill(n int64) time.Duration {
	return time.Duration(min(n, fillRate)) * time.Second / fillRate
}
