package findings

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/usage"
	"github.com/firemq/firemq/mgmt/internal/stats"
)

func TestMemoryAlarmNamesTheHolderOfUnpagedMemory(t *testing.T) {
	holding := func(name, user string, amount int64) usage.Holding {
		return usage.Holding{Memory: 100 * mib, Largest: usage.Holder{Name: name, User: user, Amount: amount}}
	}
	for want, unpaged := range map[string]usage.Unpaged{
		"Connection 'leak' of user 'etl' has 90.0 MiB in open transactions": {Transactions: holding("leak", "etl", 90*mib)},
		"Connection 'leak' of user 'etl' has 900 consumers":                 {Consumers: holding("leak", "etl", 900)},
		"Queue 'leak' has the most, 900 groups":                             {Groups: holding("leak", "", 900)},
	} {
		v := vhostWith("noisy")
		v.Memory = 110 * mib
		v.Unpaged = unpaged
		s, _ := watchedBroker(t, broker.Options{})
		s.Usage = &usage.Report{VHosts: []usage.VHost{v}}
		s.Machine = stats.Machine{MemoryAlarm: true, MemoryLimit: 128 * mib, AlarmMemory: 127 * mib}
		text := fmt.Sprint(s.report([]string{"noisy"}, patience, time.Now()))
		if !strings.Contains(text, want) || !strings.Contains(text, "--vhost noisy max-bytes") {
			t.Errorf("want %q and a limit in %s", want, text)
		}
		if text := fmt.Sprint(s.report(nil, patience, time.Now())); strings.Contains(text, "'leak'") {
			t.Errorf("a hidden vhost's holder is in %s", text)
		}
	}
}
