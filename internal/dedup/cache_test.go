package dedup

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/firemq/firemq/internal/seeded"
)

// testDisk keeps the records of one cache.
type testDisk struct {
	records []Record
	last    uint64
}

func (d *testDisk) write(values [][]byte, drop []uint64) (first, pos uint64) {
	d.records = slices.DeleteFunc(d.records, func(r Record) bool { return slices.Contains(drop, r.ID) })
	first = d.last + 1
	for _, v := range values {
		d.last++
		d.records = append(d.records, Record{d.last, v})
	}
	return first, d.last
}

func (d *testDisk) open(cfg Config, now int64) *Cache {
	c := NewCache(cfg)
	d.write(nil, c.Persist(d.write, d.records, now))
	return c
}

// unexpired returns the keys in eviction order.
func unexpired(c *Cache, now int64) (keys []Saved) {
	for i := range c.window.n {
		if e := c.window.at(i); e.key != (Key{}) && !c.window.old(e, now) {
			keys = append(keys, Saved{e.Seq, e.key, e.at})
		}
	}
	return keys
}

func TestCacheRestoresExactlyTheStoredKeys(t *testing.T) {
	seeded.Each(t, 20, 500, func(t *testing.T, seed uint64) {
		r := rand.New(rand.NewPCG(seed, 0))
		cfg := Config{Size: 1 + r.IntN(150), TTL: []int64{Forever, 300}[r.IntN(2)]}
		now := int64(1e12)
		var disk testDisk
		c := disk.open(cfg, now)
		var waiting []Claims
		for range 2000 {
			now += r.Int64N(3)
			var m Claims
			if !c.Admit(KeyOf(strconv.Itoa(r.IntN(200))), now, []int64{0, 0, 5, 5000}[r.IntN(4)], &m) {
				continue
			}
			waiting = append(waiting, m)
			if r.IntN(5) == 0 {
				continue
			}
			i := r.IntN(len(waiting))
			Store(waiting[i : i+1])
			waiting = slices.Delete(waiting, i, i+1)
			onDisk := 0
			for _, record := range disk.records {
				keys, _ := readBlock(record.Value)
				onDisk += max(len(keys), 1)
			}
			if onDisk > cfg.Size {
				t.Fatalf("%d keys are stored for a cache of %d", onDisk, cfg.Size)
			}
			if r.IntN(50) > 0 {
				continue
			}
			now += r.Int64N(100)
			want := slices.DeleteFunc(unexpired(c, now), func(k Saved) bool {
				return slices.ContainsFunc(waiting, func(m Claims) bool { return m.first.seq == k.Seq })
			})
			c = disk.open(cfg, now)
			waiting = nil
			if got := unexpired(c, now); !slices.Equal(got, want) {
				t.Fatalf("restored %v, want %v", got, want)
			}
		}
		c.Delete()
		Store(waiting)
		if len(disk.records) > 0 {
			t.Fatalf("%d records outlive the cache", len(disk.records))
		}
	})
}

func diskWithKey(cfg Config, now int64) *testDisk {
	disk := new(testDisk)
	var m Claims
	disk.open(cfg, now).Admit(KeyOf("k"), now, 0, &m)
	Store([]Claims{m})
	return disk
}

func TestStoredKeyKeepsItsAgeIfTheClockStepsBack(t *testing.T) {
	cfg := Config{Size: 1, TTL: 100}
	c := diskWithKey(cfg, 1e9).open(cfg, 1000)
	if c.Admit(KeyOf("k"), 1099, 0, nil) || !c.Admit(KeyOf("k"), 1100, 0, nil) {
		t.Error("the key does not expire 100 ms after the start")
	}
}

func FuzzCacheRecords(f *testing.F) {
	cfg := Config{Size: 4, TTL: Forever}
	valid := diskWithKey(cfg, 1).records[0].Value
	f.Add(valid, valid)
	f.Add(valid, valid[:len(valid)-1])
	f.Fuzz(func(t *testing.T, a, b []byte) {
		var disk testDisk
		disk.write([][]byte{a, b}, nil)
		c := disk.open(cfg, 1)
		c.Admit(KeyOf("new"), 1, 0, nil)
		if c.Admit(KeyOf("new"), 1, 0, nil) {
			t.Error("a duplicate was admitted")
		}
		c.Delete()
		if len(disk.records) > 0 {
			t.Errorf("%d records outlive the cache", len(disk.records))
		}
	})
}
